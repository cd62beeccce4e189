// Command ociarchive packs static programs into an OCI image archive, with no registry and no container daemon.
//
// The same inputs give the same bytes: every time stamp is zero, and entries are in a fixed order.
// `ctr images import`, `docker load` and skopeo read the archive. The lab and `make dist` use this command.
package main

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path"
	"runtime"
	"slices"
	"strconv"
	"strings"
)

// repeated is a flag that may be given many times.
type repeated []string

func (r *repeated) String() string { return strings.Join(*r, " ") }

func (r *repeated) Set(value string) error {
	*r = append(*r, value)
	return nil
}

// image is what the command line asks for.
type image struct {
	output, name, user                string
	base, directory                   string
	command, ports, volumes           repeated
	files, links, entrypoint, environ repeated
	architectures, labels             repeated
	compression                       int
}

func main() {
	var wanted image
	flag.StringVar(&wanted.output, "output", "", "the archive to write")
	flag.StringVar(&wanted.name, "name", "", "the image's full name with its tag, such as lab.local/zab-server:dev")
	flag.StringVar(&wanted.user, "user", "0", "the numeric user that runs the entry point")
	flag.Var(&wanted.files, "file", "PATH_IN_IMAGE=FILE; its permissions are kept; may be repeated")
	flag.Var(&wanted.links, "link", "PATH_IN_IMAGE=TARGET, a symbolic link; may be repeated")
	flag.Var(&wanted.entrypoint, "entrypoint", "one word of the entry point; may be repeated")
	flag.Var(&wanted.command, "command", "one word of the default command; may be repeated")
	flag.Var(&wanted.ports, "port", "an exposed port, such as 2181/tcp; may be repeated")
	flag.Var(&wanted.volumes, "volume", "the path of a volume; may be repeated")
	flag.StringVar(&wanted.directory, "directory", "/", "the working directory")
	flag.StringVar(&wanted.base, "layer", "", "a tar FILE that becomes the layer below the files")
	flag.Var(&wanted.environ, "env", "NAME=VALUE; may be repeated")
	flag.Var(&wanted.labels, "label", "NAME=VALUE; may be repeated")
	flag.Var(&wanted.architectures, "architecture",
		"such as arm64; replaces {architecture} in each FILE; may be repeated; the default is this host's")
	flag.IntVar(&wanted.compression, "compression", 0, "the gzip level of the layer, from 1 to 9; 0 does not compress")
	flag.Parse()
	if len(wanted.architectures) == 0 {
		wanted.architectures = repeated{runtime.GOARCH}
	}
	if err := wanted.write(); err != nil {
		fmt.Fprintln(os.Stderr, "ociarchive:", err)
		os.Exit(1)
	}
}

func (i *image) check() error {
	repository, tag, found := strings.Cut(path.Base(i.name), ":")
	switch {
	case i.output == "":
		return errors.New("--output is missing")
	case !found || repository == "" || tag == "":
		return fmt.Errorf("--name is %q; expected a name with a tag, such as lab.local/zab-server:dev", i.name)
	case len(i.files) == 0:
		return errors.New("an image needs at least one --file")
	}
	if _, err := strconv.ParseUint(i.user, 10, 31); err != nil {
		return fmt.Errorf("--user is %q; expected a number, since the image has no user names of its own to look up", i.user)
	}
	return nil
}

const (
	indexType    = "application/vnd.oci.image.index.v1+json"
	manifestType = "application/vnd.oci.image.manifest.v1+json"
	configType   = "application/vnd.oci.image.config.v1+json"
	layerType    = "application/vnd.oci.image.layer.v1.tar"
)

// descriptor is an OCI content descriptor.
type descriptor map[string]any

// layout holds the files of an OCI image layout by their paths.
type layout map[string][]byte

// add stores a blob under its digest.
func (l layout) add(mediaType string, blob []byte) descriptor {
	added := descriptor{"mediaType": mediaType, "digest": digest(blob), "size": len(blob)}
	l[added.path()] = blob
	return added
}

func (d descriptor) path() string {
	return "blobs/" + strings.Replace(d["digest"].(string), ":", "/", 1)
}

func index(manifests ...descriptor) []byte {
	return encode(map[string]any{"schemaVersion": 2, "mediaType": indexType, "manifests": manifests})
}

func (i *image) write() error {
	if err := i.check(); err != nil {
		return err
	}
	files := layout{"oci-layout": encode(map[string]string{"imageLayoutVersion": "1.0.0"})}
	var manifests []descriptor
	for _, architecture := range i.architectures {
		manifest, err := i.addImage(files, architecture)
		if err != nil {
			return err
		}
		manifests = append(manifests, manifest)
	}
	// Tools expect one entry in index.json, so several architectures get an index of their own.
	listed := manifests[0]
	if len(manifests) > 1 {
		listed = files.add(indexType, index(manifests...))
	}
	_, tag, _ := strings.Cut(path.Base(i.name), ":")
	listed["annotations"] = map[string]string{
		"io.containerd.image.name":          i.name,
		"org.opencontainers.image.ref.name": tag,
	}
	files["index.json"] = index(listed)
	return files.write(i.output)
}

// addImage adds the image of one architecture, and returns the descriptor of its manifest.
func (i *image) addImage(files layout, architecture string) (descriptor, error) {
	content, err := i.layer(architecture)
	if err != nil {
		return nil, err
	}
	labels := map[string]string{}
	for _, label := range i.labels {
		name, value, found := strings.Cut(label, "=")
		if !found || name == "" {
			return nil, fmt.Errorf("--label is %q; expected NAME=VALUE", label)
		}
		labels[name] = value
	}
	contents := [][]byte{content}
	if i.base != "" {
		base, err := os.ReadFile(strings.ReplaceAll(i.base, "{architecture}", architecture))
		if err != nil {
			return nil, err
		}
		contents = [][]byte{base, content}
	}
	var layers []descriptor
	var digests, paths []string
	var history []any
	for _, content := range contents {
		digests = append(digests, digest(content))
		history = append(history, map[string]any{"created": "1970-01-01T00:00:00Z", "created_by": "ociarchive"})
		mediaType := layerType
		if i.compression > 0 {
			mediaType += "+gzip"
			if content, err = compress(content, i.compression); err != nil {
				return nil, err
			}
		}
		layer := files.add(mediaType, content)
		layers, paths = append(layers, layer), append(paths, layer.path())
	}
	environ := i.environ
	if !slices.ContainsFunc(environ, func(variable string) bool { return strings.HasPrefix(variable, "PATH=") }) {
		environ = append(repeated{"PATH=/usr/local/bin:/bin"}, environ...)
	}
	config := files.add(configType, encode(map[string]any{
		"architecture": architecture,
		"os":           "linux",
		"created":      "1970-01-01T00:00:00Z",
		"config": map[string]any{
			"Entrypoint":   i.entrypoint,
			"Cmd":          i.command,
			"Env":          environ,
			"ExposedPorts": set(i.ports),
			"Volumes":      set(i.volumes),
			"Labels":       labels,
			"User":         i.user,
			"WorkingDir":   i.directory,
		},
		"rootfs":  map[string]any{"type": "layers", "diff_ids": digests},
		"history": history,
	}))
	// Docker's classic image store reads only this file, and keeps one architecture for each name.
	if architecture == i.architectures[0] {
		files["manifest.json"] = encode([]any{map[string]any{
			"Config": config.path(), "RepoTags": []string{i.name}, "Layers": paths,
		}})
	}
	manifest := files.add(manifestType, encode(map[string]any{
		"schemaVersion": 2,
		"mediaType":     manifestType,
		"config":        config,
		"layers":        layers,
	}))
	manifest["platform"] = map[string]string{"architecture": architecture, "os": "linux"}
	return manifest, nil
}

// set returns the JSON form of a set.
func set(names []string) map[string]struct{} {
	members := map[string]struct{}{}
	for _, name := range names {
		members[name] = struct{}{}
	}
	return members
}

func compress(content []byte, level int) ([]byte, error) {
	var out bytes.Buffer
	writer, err := gzip.NewWriterLevel(&out, level)
	if err != nil {
		return nil, err
	}
	if _, err := writer.Write(content); err != nil {
		return nil, err
	}
	err = writer.Close()
	return out.Bytes(), err
}

// write packs the layout into the archive `output`.
func (l layout) write(output string) error {
	var out bytes.Buffer
	archive := tar.NewWriter(&out)
	for _, name := range []string{"blobs/", "blobs/sha256/"} {
		if err := entry(archive, tar.Header{Name: name, Mode: 0o755, Typeflag: tar.TypeDir}, nil); err != nil {
			return err
		}
	}
	for _, name := range slices.Sorted(maps.Keys(l)) {
		if err := entry(archive, tar.Header{Name: name, Mode: 0o644, Typeflag: tar.TypeReg}, l[name]); err != nil {
			return err
		}
	}
	if err := archive.Close(); err != nil {
		return err
	}
	// Another process may be importing the old archive: it keeps the old file, and sees the new one whole.
	partial := output + ".partial"
	if err := os.WriteFile(partial, out.Bytes(), 0o644); err != nil {
		return err
	}
	return os.Rename(partial, output)
}

// layer packs the image's file system: parents before children, everything owned by root and dated 1970.
func (i *image) layer(architecture string) ([]byte, error) {
	entries := map[string]tar.Header{"tmp": {Name: "tmp/", Mode: 0o1777, Typeflag: tar.TypeDir}}
	contents := map[string][]byte{}
	// A base layer has its own users, and these files would hide them.
	if i.base == "" {
		contents["etc/passwd"] = []byte("root:x:0:0:root:/:/bin/sh\nnonroot:x:65532:65532:nonroot:/:/bin/sh\n")
		contents["etc/group"] = []byte("root:x:0:\nnonroot:x:65532:\n")
	}
	for name := range contents {
		entries[name] = tar.Header{Name: name, Mode: 0o644, Typeflag: tar.TypeReg}
	}
	for _, file := range i.files {
		name, source, err := placed("--file", file)
		if err != nil {
			return nil, err
		}
		content, mode, err := read(strings.ReplaceAll(source, "{architecture}", architecture))
		if err != nil {
			return nil, err
		}
		contents[name] = content
		entries[name] = tar.Header{Name: name, Mode: int64(mode), Typeflag: tar.TypeReg}
	}
	for _, link := range i.links {
		name, target, err := placed("--link", link)
		if err != nil {
			return nil, err
		}
		entries[name] = tar.Header{Name: name, Mode: 0o777, Typeflag: tar.TypeSymlink, Linkname: target}
	}
	var names []string
	for name := range entries {
		names = append(names, name)
	}
	for _, name := range names {
		for parent := path.Dir(name); parent != "."; parent = path.Dir(parent) {
			if _, there := entries[parent]; !there {
				entries[parent] = tar.Header{Name: parent + "/", Mode: 0o755, Typeflag: tar.TypeDir}
				names = append(names, parent)
			}
		}
	}
	slices.Sort(names) // a parent's name is a prefix of its children's
	var out bytes.Buffer
	layer := tar.NewWriter(&out)
	for _, name := range names {
		if err := entry(layer, entries[name], contents[name]); err != nil {
			return nil, err
		}
	}
	err := layer.Close()
	return out.Bytes(), err
}

// placed splits PATH_IN_IMAGE=VALUE and makes the path relative to the image's root.
func placed(option, value string) (name, rest string, err error) {
	name, rest, found := strings.Cut(value, "=")
	name = strings.TrimPrefix(path.Clean("/"+name), "/")
	if !found || name == "" || rest == "" {
		return "", "", fmt.Errorf("%s is %q; expected PATH_IN_IMAGE=VALUE", option, value)
	}
	return name, rest, nil
}

func read(source string) (content []byte, mode fs.FileMode, err error) {
	about, err := os.Stat(source)
	if err != nil {
		return nil, 0, err
	}
	content, err = os.ReadFile(source)
	return content, about.Mode().Perm(), err
}

func entry(archive *tar.Writer, header tar.Header, content []byte) error {
	header.Size = int64(len(content))
	header.Format = tar.FormatUSTAR
	if err := archive.WriteHeader(&header); err != nil {
		return err
	}
	_, err := archive.Write(content)
	return err
}

func digest(blob []byte) string {
	sum := sha256.Sum256(blob)
	return "sha256:" + hex.EncodeToString(sum[:])
}

// encode writes JSON with its keys in order.
func encode(value any) []byte {
	encoded, err := json.Marshal(value)
	if err != nil {
		panic(err) // only strings, numbers, maps and slices go in
	}
	return encoded
}
