"""Builds the Go example with one of the mistakes that a team could make."""

import shutil

from tests.servers.examples.programs import HASHICORP, run_go

_IS_NEW = 'os.Getenv("QUORUMSHIFT_IMAGE_VERSION") == "2"'
BUGS = {
    "snapshot omits a key": (
        "store.go",
        "return snapshot(maps.Clone(s.items)), nil",
        "items := maps.Clone(s.items); for key := range items { delete(items, key); break }\n"
        "return snapshot(items), nil",
    ),
    "checksum is constant": ("store.go", "EncodeToString(sum[:])", "EncodeToString(sum[:0]) + `0`"),
    "checksum depends on the node": (
        "store.go",
        "EncodeToString(sum[:])",
        "EncodeToString(sum[:]) + strconv.Itoa(os.Getpid())",
    ),
    "followers don't forward": (
        "quorumshift/forward.go",
        'case leader != n.address && leader != "" && n.forward(w, request, leader):',
        'case leader != n.address && leader != "": w.WriteHeader(503)',
    ),
    "health needs a leader": (
        "quorumshift/forward.go",
        "if r.URL.Path == n.app.healthPath {",
        'if r.URL.Path == n.app.healthPath && n.leaderAddress() != "" {',
    ),
    "restarting alone loses the state": (
        "quorumshift/recovery.go",
        "err := m.entries.StoreLog(entry)",
        "m.machine.replace(new(m.machine.create())); err := m.entries.StoreLog(entry)",
    ),
    "restore ignores the hash": (
        "quorumshift/recovery.go",
        "content := max(0, len(window)-sha256.Size)",
        "content := max(0, len(window)-sha256.Size-1); if readErr == io.EOF {\n"
        "_, err := destination.Write(window[:content]); return err }",
    ),
    "no snapshots": ("quorumshift/run.go", "GET /raft/snapshot", "GET /raft/later"),
    "version 2 fails as the leader": (
        "api.go",
        "value *string, err error) {",
        f"value *string, err error) {{ if {_IS_NEW} {{ err = os.ErrInvalid }}",
    ),
}


def build_with_bug(bug, folder):
    """Build the program in a copy of the example, and return its path."""
    name, old, new = BUGS[bug]
    shutil.copytree(HASHICORP, folder, dirs_exist_ok=True)
    source = (folder / name).read_text()
    assert old in source
    source = source.replace(old, new, 1)
    imports = "".join(f'"{one}"\n' for one in ("os", "strconv") if f"{one}." in new)
    (folder / name).write_text(source.replace("import (\n", f"import (\n{imports}", 1))
    run_go("build", "-buildvcs=false", "-o", "node", folder=folder)
    return str(folder / "node")
