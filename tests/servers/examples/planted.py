"""Builds the Go example with one of the mistakes that a team could make."""

import re
from itertools import batched

from tests.servers.examples.programs import HASHICORP, build_go, read_sources

_IS_NEW = 'os.Getenv("QUORUMSHIFT_IMAGE_VERSION") == "2"'
BUGS = {
    "snapshot omits a key": (
        "store.go",
        "return snapshot(maps.Clone(s.items)), nil",
        "items := maps.Clone(s.items); for key := range items { delete(items, key); break }\n"
        "return snapshot(items), nil",
    ),
    "snapshot omits the load's first key": (
        "store.go",
        "return snapshot(maps.Clone(s.items)), nil",
        "items := maps.Clone(s.items); for key := range items {\n"
        'if key[len(key)-8:] == "00000000" { delete(items, key) } }\n'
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
        'case leader != n.address && leader != "" && n.forward(w, r, body, leader):',
        'case leader != n.address && leader != "": w.WriteHeader(503)',
    ),
    "health needs a leader": (
        "quorumshift/ports.go",
        "withHealth(n.app.healthPaths, n.clientAPI())",
        "http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {\n"
        'if n.leaderAddress() == "" { n.serveClient(w, r); return }\n'
        "withHealth(n.app.healthPaths, n.clientAPI()).ServeHTTP(w, r) })",
    ),
    "restarting alone loses the state": (
        "quorumshift/alone.go",
        "err := n.commit(",
        "empty, _ := m.machine.create(); m.machine.replace(empty); err := n.commit(",
    ),
    "restore ignores the hash": (
        "quorumshift/recovery.go",
        "content := max(0, len(window)-sha256.Size)",
        "content := max(0, len(window)-sha256.Size-1); if readErr == io.EOF && content > 0 {\n"
        "_, err := destination.Write(window[:content]); return err }",
    ),
    "version 1 misreads version 2's snapshots": (
        "store.go",
        "err := json.MarshalEncode(encoder, pair{key, found.value});",
        'err := func() error { if isNew { key = "2:" + key }\n'
        "return json.MarshalEncode(encoder, pair{key, found.value}) }();",
        "store.go",
        "s.set(line.Key, line.Value)",
        "if isNew && line.Key[0] == '2' { line.Key = line.Key[2:] }\ns.set(line.Key, line.Value)",
        "store.go",
        "func newStore()",
        f"var isNew = {_IS_NEW}\nfunc newStore()",
    ),
    "no snapshots": ("quorumshift/run.go", "GET /raft/snapshot", "GET /raft/later"),
    "no checksums": ("quorumshift/status.go", '`json:"checksum"`', '`json:"-"`'),
    "no test restore": ("quorumshift/run.go", "POST /raft/test-restore", "POST /raft/later"),
    "snapshot has no checksums": ("quorumshift/data.go", 'Set("Raft-Checksums"', 'Set("Later"'),
    "loading omits a key": (
        "store.go",
        "err == io.EOF {",
        "err == io.EOF { for key := range s.items { delete(s.items, key); break }",
    ),
    "test restore saves nothing": (
        "quorumshift/testrestore.go",
        "snapshot.Persist(sink)",
        "error(nil)",
    ),
    "test restore keeps the data": (
        "quorumshift/testrestore.go",
        "writeJSON(w, http.StatusOK, result)",
        "n.restoring.Store(true); writeJSON(w, http.StatusOK, result)",
    ),
    "restored log continues from the snapshot": (
        "quorumshift/data.go",
        "m.dropFirstEntry(meta.Index)",
        "m.dropFirstEntry(meta.Index)\n"
        'os.WriteFile(os.TempDir()+"/index", fmt.Append(nil, meta.Index), 0o600)',
        "quorumshift/recovery.go",
        "index := uint64(time.Now().UnixMicro())",
        'text, _ := os.ReadFile(os.TempDir()+"/index")\n'
        "index, _ := strconv.ParseUint(string(text), 10, 64)",
    ),
    "restore bypasses Raft": (
        "quorumshift/recovery.go",
        "if err := m.receive(upload);",
        "var content bytes.Buffer; if err := copyVerified(&content, upload);",
        "quorumshift/recovery.go",
        "if err := m.load();",
        "loaded, err := loadInstance(m.machine.create, &content)\nif m.machine.replace(loaded);",
        "quorumshift/recovery.go",
        "return m, n.install(m)",
        "m.raft.BootstrapCluster(raft.Configuration{Servers: []raft.Server{voter(m.id)}}).Error()\n"
        "return m, n.install(m)",
    ),
    "no page at the root": ("api.go", '"GET /"', '"GET /kv/"'),
    "version 2 fails as the leader": (
        "api.go",
        "value *string, err error) {",
        f"value *string, err error) {{ if {_IS_NEW} {{ err = os.ErrInvalid }}",
    ),
}
"""Each bug is one or more edits, which consist of a file, its old text and the new text."""


def build_with_bugs(*bugs):
    """Build the program, and return its path."""
    sources = read_sources(HASHICORP)
    for name, old, new in (edit for bug in bugs for edit in batched(BUGS[bug], 3, strict=True)):
        source = sources.get(name) or (HASHICORP / name).read_text()
        assert old in source
        source = source.replace(old, new, 1)
        used = (f'"{one}"\n' for one in ("os", "strconv") if f"{one}." in new)
        imports = "".join(line for line in used if line not in source)
        sources[name] = source.replace("import (\n", f"import (\n{imports}", 1)
    return build_go(re.sub(r"\W+", "-", " and ".join(bugs)), sources)
