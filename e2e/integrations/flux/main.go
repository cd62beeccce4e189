// Applies the manifests on the standard input with Flux's library, as a Kustomization with `wait: true` does.
// It prints what happened to each object, and fails unless all of them become ready.
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"time"

	"github.com/fluxcd/cli-utils/pkg/kstatus/polling"
	"github.com/fluxcd/pkg/ssa"
	"github.com/fluxcd/pkg/ssa/normalize"
	"github.com/fluxcd/pkg/ssa/utils"
	"k8s.io/client-go/tools/clientcmd"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

func main() {
	if len(os.Args) != 3 {
		log.Fatal("usage: flux KUBECONFIG NAMESPACE < MANIFESTS")
	}
	if err := applyAndWait(os.Args[1], os.Args[2]); err != nil {
		log.Fatal(err)
	}
}

func applyAndWait(kubeconfig, namespace string) error {
	objects, err := utils.ReadObjects(os.Stdin)
	if err != nil {
		return fmt.Errorf("cannot read the manifests: %w", err)
	}
	for _, object := range objects {
		object.SetNamespace(namespace)
	}
	if err := normalize.UnstructuredList(objects); err != nil {
		return fmt.Errorf("cannot normalize the manifests: %w", err)
	}
	config, err := clientcmd.BuildConfigFromFlags("", kubeconfig)
	if err != nil {
		return fmt.Errorf("cannot use the kubeconfig %s: %w", kubeconfig, err)
	}
	cluster, err := client.New(config, client.Options{})
	if err != nil {
		return fmt.Errorf("cannot create a client of %s: %w", config.Host, err)
	}
	poller := polling.NewStatusPoller(cluster, cluster.RESTMapper(), polling.Options{})
	owner := ssa.Owner{Field: "kustomize-controller", Group: "kustomize.toolkit.fluxcd.io"}
	manager := ssa.NewResourceManager(cluster, poller, owner)
	manager.SetOwnerLabels(objects, "application", namespace)
	changes, err := manager.ApplyAllStaged(context.Background(), objects, ssa.DefaultApplyOptions())
	if err != nil {
		return err
	}
	fmt.Println(changes)
	// Flux polls every five seconds. A shorter interval also finds a status that is wrong only for a moment.
	options := ssa.WaitOptions{Interval: 500 * time.Millisecond, Timeout: 5 * time.Minute, FailFast: true}
	return manager.WaitForSet(changes.ToObjMetadataSet(), options)
}
