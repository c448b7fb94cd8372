"""Measures the build time of the templates and Lambda packages, and the packages' size."""

import os
import subprocess
import sys
import tempfile
import time
from pathlib import Path

from benchmarks import page
from benchmarks.page import Section
from quorumshift.function_specs import PACKAGES

RUNS = 3
SYNTH_SECONDS, PACKAGE_SECONDS = 10.0, 20.0
MAX_BYTES, MAX_BYTES_WITH_LAYER = 1_500_000, 4_000_000


def measure(command: str) -> Section:
    """Build the templates and packages several times, and check their speed, size and
    reproducibility. Assumes that the libraries are in uv's cache and the modules are compiled."""
    with tempfile.TemporaryDirectory() as folder:
        synths = [_time_module("infra", Path(folder) / f"synth-{n}") for n in range(RUNS)]
        packagings = [
            _time_module("infra.packaging", Path(folder) / f"package-{n}") for n in range(RUNS)
        ]
        outputs = [Path(folder) / f"package-{number}" for number in range(RUNS)]
        is_reproducible = len({_read_all_zips(output) for output in outputs}) == 1
        size = _file_size(outputs[0] / "functions.zip")
        layer_size = max(_file_size(file) for file in outputs[0].glob("libraries-*.zip"))
    rows = [
        ("synthesis of the templates, s", page.format_spread(synths)),
        ("make package, s", page.format_spread(packagings)),
        ("packages made", f"one for {len(PACKAGES)} functions, layers for 2 processors"),
        ("the same bytes each time", "yes" if is_reproducible else "no"),
        ("the functions' zip, kB", f"{size / 1000:,.1f}"),
        ("with the larger layer, kB", f"{(size + layer_size) / 1000:,.1f}"),
        ("load average of the machine", f"{os.getloadavg()[0]:.1f}"),
    ]
    goals = {
        f"synthesis at most {SYNTH_SECONDS:g} s": max(synths) <= SYNTH_SECONDS,
        f"make package at most {PACKAGE_SECONDS:g} s": max(packagings) <= PACKAGE_SECONDS,
        "the same bytes each time": is_reproducible,
        "the zip at most 1.5 MB": size <= MAX_BYTES,
        "with its layer at most 4 MB": size + layer_size <= MAX_BYTES_WITH_LAYER,
    }
    return Section(
        page.format_section(command, rows), tuple(goal for goal, met in goals.items() if not met)
    )


def _time_module(module: str, output: Path) -> float:
    began = time.monotonic()
    command = [sys.executable, "-m", module, "--output", str(output)]
    subprocess.run(command, cwd=page.ROOT, stdout=subprocess.DEVNULL, check=True)
    return time.monotonic() - began


def _read_all_zips(folder: Path) -> bytes:
    return b"".join(file.read_bytes() for file in sorted(folder.rglob("*.zip")))


def _file_size(file: Path) -> int:
    return file.stat().st_size
