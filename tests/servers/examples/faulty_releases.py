"""Builds each example with snapshot bugs, of which the image's version selects one."""

from tests.servers.examples.programs import HASHICORP, OPENRAFT, build_go, build_rust, read_sources

FIRST, LOSSY_WRITER, LOSSY_READER, HEALTHY, REPAIRING, NEW_FORMAT = (f"v{n}" for n in range(1, 7))
"""``LOSSY_WRITER`` drops the key ``first``. In Go, so do ``LOSSY_READER`` and ``NEW_FORMAT``, which
has a new checksum format. ``FIRST`` and ``HEALTHY`` leave the key ``rare`` out of their
snapshots. ``REPAIRING`` doesn't, and adds that key to a snapshot that lacks it."""

_GO = {
    "store.go": {
        '"maps"\n': '"maps"\n"os"\n"strings"\n',
        "type snapshot map": 'var version = os.Getenv("QUORUMSHIFT_IMAGE_VERSION")\n'
        "func isIn(versions string) bool { return strings.Contains(versions, version) }\n"
        "type snapshot map",
        "found := range s {\n": "found := range s {\n"
        'if isIn("2") && key == "/kv/first" || isIn("14") && key == "/kv/rare" { continue }\n',
        "s.set(line.Key, line.Value)": 'if !isIn("36") || line.Key != "/kv/first" {\n'
        "s.set(line.Key, line.Value) }",
        "err == io.EOF {\n": 'err == io.EOF {\nif isIn("5") && s.get("/kv/rare") == nil {\n'
        's.set("/kv/rare", "paid") }\n',
    },
    "main.go": {
        "\tif err :=": 'if isIn("6") { service.ChecksumFormat = "2" }\n\tif err :=',
    },
}
_RUST = {
    "write_number(writer, self.0.size())?;\n        for (key, value) in &self.0 {": """
        let is_lost = |key: &str| is_in("2") && key == "first" || is_in("14") && key == "rare";
        let kept: Vec<_> = self.0.iter().filter(|(key, _)| !is_lost(key)).collect();
        write_number(writer, kept.len())?;
        for (key, value) in kept {""",
    "        Ok(store)": """
        if is_in("5") && store.get("rare").is_none() {
            store.apply(Put { key: "rare".into(), value: "paid".into() });
        }
        Ok(store)""",
    "fn write_number(": """fn is_in(versions: &str) -> bool {
        std::env::var("QUORUMSHIFT_IMAGE_VERSION").is_ok_and(|version| versions.contains(&version))
    }
    fn write_number(""",
}


def _edit(folder, edits):
    """Return a program's sources, with these replacements in each file."""
    sources = read_sources(folder)
    for name, replacements in edits.items():
        sources[name] = (folder / name).read_text()
        for old, new in replacements.items():
            assert old in sources[name], old
            sources[name] = sources[name].replace(old, new, 1)
    return sources


def build_hashicorp_releases():
    return build_go("releases", _edit(HASHICORP, _GO))


def build_openraft_releases():
    return build_rust("releases", _edit(OPENRAFT / "src", {"store.rs": _RUST}))


def build_without_checksums():
    """Build a server that can neither compute a checksum nor test a snapshot."""
    edits = {
        "quorumshift/status.go": {'json:"checksum"': 'json:"-"'},
        "quorumshift/run.go": {"/raft/checksum": "/a", "/raft/test-restore": "/b"},
    }
    return build_go("without-checksums", _edit(HASHICORP, edits))


def build_failing_hashicorp():
    """Build a server whose version N panics at the key ``panics-in-N``. It crashes when it loads
    its data while its working directory has a file named ``crash``."""
    failures = {
        '"maps"\n': '"maps"\n"os"\n',
        "*store { return": '*store {\nif _, err := os.Stat("crash"); err == nil { os.Exit(9) }\n'
        "return",
        "\ts.set(command": 'version := os.Getenv("QUORUMSHIFT_IMAGE_VERSION")\n'
        'if command.Key == "/kv/panics-in-"+version { panic("a bad command") }\ns.set(command',
    }
    return build_go("failing", _edit(HASHICORP, {"store.go": failures}))


def build_failing_openraft():
    """See ``build_failing_hashicorp``."""
    failures = {
        "#[derive(Clone, Default)]": "#[derive(Clone)]",
        "impl Store {": """impl Default for Store {
            fn default() -> Self {
                if std::path::Path::new("crash").exists() { std::process::exit(9) }
                Self(Default::default())
            }
        }
        impl Store {""",
        "self.0.insert_mut(": """let version = std::env::var("QUORUMSHIFT_IMAGE_VERSION").unwrap();
        assert_ne!(key, format!("panics-in-{version}"));
        self.0.insert_mut(""",
        # Only the command is bad, so a snapshot with its key still loads.
        "store.apply(Put { key: read_text(reader)?, value: read_text(reader)? });": """
            let (key, text) = (read_text(reader)?, read_text(reader)?);
            store.0.insert_mut(key, Value { hash: Sha256::digest(&text).into(), text });""",
    }
    return build_rust("failing", _edit(OPENRAFT / "src", {"store.rs": failures}))
