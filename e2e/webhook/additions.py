"""A mutating admission webhook that modifies StatefulSets and pods, as service meshes and policy engines do.

Usage: additions.py PORT CERTIFICATE KEY

It appends a sidecar to the pod template of a StatefulSet, and prepends one to a pod. In both cases it also adds a label,
and an environment variable to the first existing container. It raises the CPU request in a StatefulSet's template, as GKE
Autopilot does. In every other kind of object, it overwrites one of the operator's labels.
"""

import base64
import http.server
import json
import ssl
import sys


def sidecar(name):
    return {"name": name, "image": "lab.local/pause:1", "imagePullPolicy": "Never"}


def changes(kind, resource):
    """Returns the JSON patch that changes fields which the operator has set."""
    if kind == "StatefulSet":
        path = "/spec/template/spec/containers/0/resources/requests/cpu"
        return [{"op": "replace", "path": path, "value": "75m"}] + additions(kind, resource)
    if kind == "Pod":
        return additions(kind, resource)
    if "app.kubernetes.io/part-of" not in resource["metadata"].get("labels", {}):
        return []
    return [{"op": "replace", "path": "/metadata/labels/app.kubernetes.io~1part-of", "value": "shop"}]


def additions(kind, resource):
    """Returns the JSON patch for an object. The patch is empty if the object already has the sidecar."""
    path, pod = ("", resource) if kind == "Pod" else ("/spec/template", resource["spec"]["template"])
    name = "added-to-" + kind.lower()
    containers = pod["spec"]["containers"]
    if any(container["name"] == name for container in containers):
        return []
    position = "0" if kind == "Pod" else "-"
    patch = []
    if "env" not in containers[0]:
        patch.append({"op": "add", "path": f"{path}/spec/containers/0/env", "value": []})
    variable = {"name": name.upper().replace("-", "_"), "value": "yes"}
    return patch + [
        {"op": "add", "path": f"{path}/spec/containers/0/env/-", "value": variable},
        {"op": "add", "path": f"{path}/metadata/labels/{name}", "value": "yes"},
        {"op": "add", "path": f"{path}/spec/containers/{position}", "value": sidecar(name)},
    ]


class Webhook(http.server.BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    def do_POST(self):
        review = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        request = review["request"]
        patch = json.dumps(changes(request["kind"]["kind"], request["object"])).encode()
        review["response"] = {
            "uid": request["uid"],
            "allowed": True,
            "patchType": "JSONPatch",
            "patch": base64.b64encode(patch).decode(),
        }
        del review["request"]
        body = json.dumps(review).encode()
        self.send_response(200)
        self.send_header("Content-Type", "application/json")
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)


def main():
    port, certificate, key = sys.argv[1:]
    server = http.server.ThreadingHTTPServer(("127.0.0.1", int(port)), Webhook)
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(certificate, key)
    server.socket = context.wrap_socket(server.socket, server_side=True)
    server.serve_forever()


if __name__ == "__main__":
    main()
