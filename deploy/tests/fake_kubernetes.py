"""A fake Kubernetes API server for Helm. It stores objects in memory and reports them as ready, but runs nothing."""

import contextlib
import http.server
import itertools
import json
import pathlib
import threading
import time
import urllib.parse
from collections.abc import Callable, Iterator

import wire

# Supported resources, by group and version: resource and kind.
KINDS = {
    "v1": {
        "configmaps": "ConfigMap",
        "persistentvolumeclaims": "PersistentVolumeClaim",
        "pods": "Pod",
        "secrets": "Secret",
        "serviceaccounts": "ServiceAccount",
        "services": "Service",
    },
    "apps/v1": {"deployments": "Deployment", "replicasets": "ReplicaSet", "statefulsets": "StatefulSet"},
    "batch/v1": {"jobs": "Job"},
    "networking.k8s.io/v1": {"networkpolicies": "NetworkPolicy"},
    "policy/v1": {"poddisruptionbudgets": "PodDisruptionBudget"},
    "rbac.authorization.k8s.io/v1": {"roles": "Role", "rolebindings": "RoleBinding"},
    "cert-manager.io/v1": {"certificates": "Certificate", "issuers": "Issuer", "clusterissuers": "ClusterIssuer"},
}
SEQUENCE = itertools.count(1)


def api_root(version: str) -> str:
    return ("/apis/" if "/" in version else "/api/") + version


def discovery() -> dict[str, dict]:
    """Returns the responses to discovery requests, by path."""
    groups = []
    responses = {
        "/version": {"major": "1", "minor": "34", "gitVersion": "v1.34.0"},
        "/api": {"kind": "APIVersions", "versions": ["v1"]},
        "/apis": {"kind": "APIGroupList", "groups": groups},
    }
    for version, kinds in KINDS.items():
        verbs = ["create", "delete", "get", "list", "patch", "update", "watch"]
        resources = [
            {"name": name, "singularName": kind.lower(), "kind": kind, "namespaced": kind != "ClusterIssuer", "verbs": verbs}
            for name, kind in kinds.items()
        ]
        responses[api_root(version)] = {"kind": "APIResourceList", "groupVersion": version, "resources": resources}
        if "/" in version:
            group, number = version.split("/")
            group_version = {"groupVersion": version, "version": number}
            groups.append({"name": group, "versions": [group_version], "preferredVersion": group_version})
    return responses | validation()


def validation() -> dict[str, dict]:
    """Claims to validate fields, so that helm does not request the schemas. test_schemas.py checks them."""
    responses: dict[str, dict] = {"/openapi/v3": {"paths": {}}}
    flag = {"name": "fieldValidation", "in": "query", "schema": {"type": "string"}}
    for version, kinds in KINDS.items():
        group, _, number = version.rpartition("/")
        paths = {}
        for resource, kind in kinds.items():
            names = {"group": group, "version": number, "kind": kind}
            paths[f"/{resource}"] = {"patch": {"parameters": [flag], "responses": {}, "x-kubernetes-group-version-kind": names}}
        location = f"/openapi/v3{api_root(version)}"
        responses["/openapi/v3"]["paths"][api_root(version).lstrip("/")] = {"serverRelativeURL": location}
        responses[location] = {"openapi": "3.0.0", "info": {"title": "fake", "version": "1"}, "paths": paths}
    return responses


def object_path(obj: dict) -> str:
    """Path of an object, in the namespace `search` if it has one."""
    version = obj["apiVersion"]
    kind = obj["kind"]
    name = obj["metadata"]["name"]
    resource = next(resource for resource, resource_kind in KINDS[version].items() if resource_kind == kind)
    location = "" if kind == "ClusterIssuer" else "namespaces/search/"
    return f"{api_root(version)}/{location}{resource}/{name}"


def apply_patch(old, patch):
    """Applies a merge patch. Lists are replaced, although Kubernetes merges some of them by name."""
    if not isinstance(patch, dict) or not isinstance(old, dict):
        return patch
    merged = old | {key: apply_patch(old.get(key), value) for key, value in patch.items() if not key.startswith("$")}
    return {key: value for key, value in merged.items() if value is not None}


class Kubernetes:
    """The objects by path, including those that helm creates, changes and deletes."""

    def __init__(self, *objects: dict):
        self.objects = {object_path(obj): obj for obj in objects}
        # Called before an object is created or updated, and may modify it. A RuntimeError becomes an error response.
        self.on_change: Callable[[dict], None] = lambda obj: None

    def store(self, path: str, obj: dict) -> dict:
        obj["metadata"].update({"namespace": "search", "resourceVersion": str(next(SEQUENCE)), "uid": path})
        self.on_change(obj)
        self.mark_ready(obj)
        self.objects[path] = obj
        return obj

    def mark_ready(self, obj: dict):
        """Sets the status that Helm waits for."""
        replicas = obj.get("spec", {}).get("replicas", 1)
        kinds = ("replicas", "readyReplicas", "updatedReplicas", "availableReplicas", "currentReplicas")
        counts: dict = {name: replicas for name in kinds}
        if obj["kind"] == "StatefulSet":
            obj["status"] = counts
        elif obj["kind"] == "Service":
            obj["spec"].setdefault("clusterIP", "10.0.0.1")
        elif obj["kind"] == "Deployment":
            available = {"type": "Available", "status": "True"}
            progressing = {"type": "Progressing", "status": "True", "reason": "NewReplicaSetAvailable"}
            obj["status"] = counts | {"conditions": [available, progressing]}
            metadata = {name: obj["metadata"][name] for name in ("name", "namespace")}
            owner = {"apiVersion": "apps/v1", "kind": "Deployment", "controller": True, "uid": obj["metadata"]["uid"]}
            metadata |= {"labels": obj["spec"]["selector"]["matchLabels"], "ownerReferences": [owner | {"name": metadata["name"]}]}
            copy = {"apiVersion": "apps/v1", "kind": "ReplicaSet", "metadata": metadata, "spec": obj["spec"], "status": counts}
            self.objects[object_path(copy)] = copy

    def get(self, kind: str, name: str, version: str = "v1") -> dict | None:
        return self.objects.get(object_path({"apiVersion": version, "kind": kind, "metadata": {"name": name}}))

    def select(self, folder: str, query: dict[str, str]) -> list[dict]:
        """Returns the objects under a path that match the selectors. Only equality-based selectors are supported."""
        objects = [obj for path, obj in self.objects.items() if path.rsplit("/", 1)[0] == folder]
        labels = dict(pair.split("=") for pair in query.get("labelSelector", "").split(",") if "=" in pair)
        name = query.get("fieldSelector", "").removeprefix("metadata.name=")
        return [
            obj
            for obj in objects
            if labels.items() <= obj["metadata"].get("labels", {}).items() and name in ("", obj["metadata"]["name"])
        ]


class Handler(http.server.BaseHTTPRequestHandler):
    """Serves the Kubernetes API from `state`."""

    state: Kubernetes
    discovery_responses = discovery()

    def respond(self, status: int, body: dict):
        text = json.dumps(body).encode()
        self.send_response(status)
        self.send_header("Content-Type", "application/json")
        self.send_header("Content-Length", str(len(text)))
        self.end_headers()
        self.wfile.write(text)

    def fail(self, status: int, reason: str):
        body = {"kind": "Status", "apiVersion": "v1", "status": "Failure", "reason": reason, "message": reason, "code": status}
        self.respond(status, body)

    def parse_url(self) -> tuple[str, dict[str, str]]:
        url = urllib.parse.urlsplit(self.path)
        return url.path, dict(urllib.parse.parse_qsl(url.query))

    def read_object(self) -> dict:
        """Parses the object in the request body."""
        body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        return wire.secret(body) if body.startswith(b"k8s\0") else json.loads(body or "{}")

    def do_GET(self):
        path, query = self.parse_url()
        body = self.discovery_responses.get(path) or self.state.objects.get(path)
        kind = next((kinds[path.rsplit("/", 1)[-1]] for v, kinds in KINDS.items() if path.rsplit("/", 1)[-1] in kinds), None)
        if body:
            self.respond(200, body)
        elif not kind:
            self.fail(404, "NotFound")
        elif query.get("watch"):
            self.watch(kind, self.state.select(path, query), query)
        else:
            version = "/".join(path.split("/namespaces/")[0].split("/")[2:])
            items = self.state.select(path, query)
            self.respond(200, {"apiVersion": version, "kind": f"{kind}List", "metadata": {"resourceVersion": "1"}, "items": items})

    def watch(self, kind: str, objects: list[dict], query: dict[str, str]):
        """Sends the current objects, then nothing until the client's timeout."""
        self.send_response(200)
        self.send_header("Content-Type", "application/json")
        self.end_headers()
        events = [{"type": "ADDED", "object": obj} for obj in objects]
        if query.get("sendInitialEvents") == "true":
            bookmark = {"resourceVersion": "1", "annotations": {"k8s.io/initial-events-end": "true"}}
            version = next(v for v, kinds in KINDS.items() if kind in kinds.values())
            events.append({"type": "BOOKMARK", "object": {"apiVersion": version, "kind": kind, "metadata": bookmark}})
        with contextlib.suppress(OSError):
            for event in events:
                self.wfile.write(json.dumps(event).encode() + b"\n")
            self.wfile.flush()
            time.sleep(1)

    def store_and_respond(self, status: int, path: str, obj: dict):
        try:
            self.respond(status, self.state.store(path, obj))
        except RuntimeError as error:
            self.fail(500, str(error))

    def do_POST(self):
        path, _ = self.parse_url()
        obj = self.read_object()
        if obj.get("kind") == "Eviction":
            return self.respond(201, self.state.objects.pop(path.removesuffix("/eviction")))
        path = f"{path}/{obj['metadata']['name']}"
        if path in self.state.objects:
            return self.fail(409, "AlreadyExists")
        self.store_and_respond(201, path, obj)

    def do_PUT(self):
        path, _ = self.parse_url()
        self.store_and_respond(200, path, self.read_object())

    def do_PATCH(self):
        path, _ = self.parse_url()
        patch = self.read_object()
        if path not in self.state.objects:
            # Server-side apply creates missing objects.
            if self.headers.get("Content-Type", "").startswith("application/apply-patch"):
                return self.store_and_respond(201, path, patch)
            return self.fail(404, "NotFound")
        self.store_and_respond(200, path, apply_patch(self.state.objects[path], patch))

    def do_DELETE(self):
        path, _ = self.parse_url()
        self.rfile.read(int(self.headers.get("Content-Length", 0)))
        deleted = self.state.objects.pop(path, None)
        if deleted:
            self.respond(200, deleted)
        else:
            self.fail(404, "NotFound")

    def log_message(self, *_):
        pass


def shard_pods(replicas: int) -> dict:
    """Returns the StatefulSet of the release `omma`."""
    return {"apiVersion": "apps/v1", "kind": "StatefulSet", "metadata": {"name": "omma-shard"}, "spec": {"replicas": replicas}}


@contextlib.contextmanager
def serving(state: Kubernetes, folder: pathlib.Path) -> Iterator[str]:
    """Serves the API; returns the path of a new kubeconfig in `folder`."""
    server = http.server.ThreadingHTTPServer(("127.0.0.1", 0), type("Serving", (Handler,), {"state": state}))
    server.daemon_threads = True
    threading.Thread(target=server.serve_forever, args=[0.02], daemon=True).start()
    config = {
        "apiVersion": "v1",
        "kind": "Config",
        "clusters": [{"name": "x", "cluster": {"server": f"http://127.0.0.1:{server.server_port}"}}],
        "contexts": [{"name": "x", "context": {"cluster": "x", "user": "x"}}],
        "users": [{"name": "x", "user": {}}],
        "current-context": "x",
    }
    path = folder / f"kubeconfig-{next(SEQUENCE)}"
    path.write_text(json.dumps(config))
    path.chmod(0o600)
    try:
        yield str(path)
    finally:
        server.shutdown()
        server.server_close()


def kubernetes(folder: pathlib.Path, *objects: dict) -> contextlib.AbstractContextManager[str]:
    """Serves an API with these objects; returns the path of a kubeconfig."""
    return serving(Kubernetes(*objects), folder)
