"""Builds each example with snapshot bugs, of which the image's version selects one."""

import os
import shutil
import subprocess

from tests.servers.examples.programs import HASHICORP, OPENRAFT, TOOLS, run_go

FIRST, LOSSY_WRITER, LOSSY_READER, HEALTHY, REPAIRING, NEW_FORMAT = (f"v{n}" for n in range(1, 7))
"""``LOSSY_WRITER`` and ``LOSSY_READER`` drop the key ``first``, and ``NEW_FORMAT`` does so with a
new checksum format (Go only). ``FIRST`` and ``HEALTHY`` leave the key ``rare`` out of their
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
        if is_in("3") { store.0.remove_mut("first"); }
        if is_in("5") && store.get("rare").is_none() {
            store.apply(Put { key: "rare".into(), value: "paid".into() });
        }
        Ok(store)""",
    "fn write_number(": """fn is_in(versions: &str) -> bool {
        std::env::var("QUORUMSHIFT_IMAGE_VERSION").is_ok_and(|version| versions.contains(&version))
    }
    fn write_number(""",
}


def _edit(file, replacements):
    source = file.read_text()
    for old, new in replacements.items():
        assert old in source, old
        source = source.replace(old, new, 1)
    file.write_text(source)


def build_hashicorp_releases(folder):
    shutil.copytree(HASHICORP, folder)
    for name, replacements in _GO.items():
        _edit(folder / name, replacements)
    run_go("build", "-buildvcs=false", "-o", "node", folder=folder)
    return str(folder / "node")


def build_without_checksums(folder):
    """Build a server that can neither compute a checksum nor test a snapshot."""
    shutil.copytree(HASHICORP, folder)
    _edit(folder / "quorumshift" / "status.go", {'json:"checksum"': 'json:"-"'})
    _edit(folder / "quorumshift" / "run.go", {"/raft/checksum": "/a", "/raft/test-restore": "/b"})
    run_go("build", "-buildvcs=false", "-o", "node", folder=folder)
    return str(folder / "node")


def build_failing_hashicorp(folder):
    """Build a server whose version N panics at the key ``panics-in-N``. It crashes when it loads
    its data while its working directory has a file named ``crash``."""
    shutil.copytree(HASHICORP, folder)
    failures = {
        '"maps"\n': '"maps"\n"os"\n',
        "*store { return": '*store {\nif _, err := os.Stat("crash"); err == nil { os.Exit(9) }\n'
        "return",
        "\ts.set(command": 'version := os.Getenv("QUORUMSHIFT_IMAGE_VERSION")\n'
        'if command.Key == "/kv/panics-in-"+version { panic("a bad command") }\ns.set(command',
    }
    _edit(folder / "store.go", failures)
    run_go("build", "-buildvcs=false", "-o", "node", folder=folder)
    return str(folder / "node")


def build_failing_openraft(folder):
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
    return build_openraft_releases(folder, failures)


def build_openraft_releases(folder, edits=_RUST):
    """The program has its own name, so that it can share the example's compiled libraries."""
    shutil.copytree(OPENRAFT, folder, ignore=shutil.ignore_patterns("target"))
    _edit(folder / "src" / "store.rs", edits)
    with (folder / "Cargo.toml").open("a") as manifest:
        manifest.write('\n[[bin]]\nname = "faulty-releases"\npath = "src/main.rs"\n')
    environment = {**os.environ, "CARGO_TARGET_DIR": str(TOOLS / "cargo")}
    command = ["cargo", "build", "--locked", "--bin", "faulty-releases"]
    subprocess.run(command, cwd=folder, env=environment, check=True)
    return shutil.copy(TOOLS / "cargo" / "debug" / "faulty-releases", str(folder / "node"))
