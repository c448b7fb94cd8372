"""``quorumshift raft vendor``: writes or updates a repository's copy of the Go or Rust package."""

import argparse
from pathlib import Path

from quorumshift.adopt.vendoring import Update, list_outdated_go_requirements, vendor
from quorumshift.cli.errors import ExitCode
from quorumshift.cli.output import print_wrapped
from quorumshift.doctor.package_copies import get_shipped
from quorumshift.domain.errors import InvalidRequest
from quorumshift.domain.text import and_list, format_count, quote_argument


def run(options: argparse.Namespace) -> int:
    """Write the copy, and print what to do next."""
    if len(options.nodes) > 1 or options.output != "text":
        raise InvalidRequest("vendor takes one optional folder, and only the option --language")
    update = vendor(Path(*options.nodes), options.language)
    print_wrapped("\n".join(_describe(update)))
    return ExitCode.OK


def _describe(update: Update) -> list[str]:
    copy = update.copy
    package = f"version {copy.version} of the {copy.language.title()} package"
    if not (update.write or update.delete):
        return [f"{copy.folder} already has {package}."]
    lines = [f"Wrote {package} to {copy.folder}."]
    if update.delete:
        lines.append(f"Deleted {format_count(len(update.delete), 'file')} that it no longer has.")
    if update.kept:
        lines.append(f"Kept {format_count(len(update.kept), 'file')} of your own in that folder.")
    folder = quote_argument(str(copy.folder))
    if copy.language == "go":
        steps = ["import the package"] if update.is_new else []
        if older := list_outdated_go_requirements(copy.folder):
            steps.append(f"run `go get {' '.join(older)}`")
        steps.append("run `go mod tidy`")
    else:
        steps = [f"run `cargo add --path {folder}`"] if update.is_new else []
        steps.append("run `cargo check` to update Cargo.lock")
    steps.append(f"run `git add {folder}`")
    lines.append(f"Next: {and_list(steps)}. Then commit and deploy.")
    if update.is_new:
        readme = get_shipped(copy.language).folder.with_name("README.md")
        lines.append(f"{readme} explains how to use it.")
    return lines
