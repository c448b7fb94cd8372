"""``quorumshift manual``: prints a page of the manual that belongs to this release."""

from __future__ import annotations

import argparse
import re
from pathlib import Path
from typing import Any

from quorumshift import bundle
from quorumshift.cli.errors import ExitCode, report_exit
from quorumshift.cli.output import print_result

INDEX = "index"
FOLDERS = ("blue-green", "guard", "guides", "concepts", "servers", "reference", "internals")
READING_ORDER = ("try-it", "before-you-install", "getting-started", "example", "deploy")
"""The files that come first in their folder. The others follow in alphabetical order."""
QUALIFIED_PAGES = (
    "blue-green/getting-started",
    "blue-green/runbook",
    "guard/getting-started",
    "guard/runbook",
)
"""Pages whose name includes their folder, because both modes have a page with that file name."""
ALIASES = {
    "blue-green/operations": "blue-green/runbook",
    "getting-started": "blue-green/getting-started",
    "guard": "rules",
    "guard-example": "example",
    "install": "guard/getting-started",
    "runbook": "guard/runbook",
}
"""Other names for whole pages. Notifications use these, because older CLIs accept them too."""
MOVED = {
    "any-server#how-to-ask": "any-server#declare-the-checks",
    "before-you-install#if-the-test-is-killed": "selftest#if-the-test-is-killed",
    "before-you-install#its-rights": "before-you-install#the-guards-permissions",
    "before-you-install#only-the-locks": "selftest#run-the-quick-test",
    "before-you-install#read-the-result": "selftest#read-the-result",
    "before-you-install#run-the-quick-test": "selftest#run-the-quick-test",
    "before-you-install#test-bluegreen-rollbacks": "selftest#test-bluegreen-rollbacks",
    "before-you-install#test-the-guard": "selftest#test-the-guard",
    "before-you-install#test-your-account": "selftest#test-your-account",
    "before-you-install#what-fits": "before-you-install#requirements",
    "before-you-install#what-it-does-unasked": "before-you-install#automatic-actions",
    "before-you-install#what-the-test-needs": "selftest#what-the-test-needs",
    "blue-green/getting-started#apply-task-settings": "changes#apply-task-settings",
    "blue-green/getting-started#change-the-stacks": "changes#update-the-stacks",
    "blue-green/getting-started#changes-that-need-extra-care": "changes",
    "blue-green/getting-started#slack": "monitoring#slack",
    "blue-green/getting-started#systems": "try-it#other-systems",
    "blue-green/runbook#change-the-subnets": "operations#change-a-bluegreen-services-subnets",
    "blue-green/runbook#monitoring": "monitoring",
    "blue-green/runbook#operating-the-bluegreen-pipeline": "blue-green/runbook",
    "blue-green/runbook#troubleshooting": "troubleshooting",
    "checks#green-against-blue": "checks#compare-green-with-blue",
    "consul-nomad#shapes": "consul-nomad#service-layouts",
    "consul-nomad#traps": "consul-nomad#pitfalls",
    "consul-nomad#without-quorumshift": "consul-nomad",
    "deploy#overrule-the-guard": "deploy#override-the-guard",
    "design#10-little-runs-beside-production-credentials": (
        "design#10-limit-exposure-of-production-credentials"
    ),
    "design#11-a-rehearsal-is-another-aws-not-a-flag": (
        "design#11-rehearsals-run-unmodified-production-code"
    ),
    "design#12-simulation-runs-the-real-handlers": "testing",
    "design#5-only-the-guard-needs-a-database": "design#5-only-the-guard-stores-versions",
    "design#5-the-guard-has-a-table-and-bluegreen-has-none": (
        "design#5-only-the-guard-stores-versions"
    ),
    "design#6-events-hasten-and-polls-decide": "design#6-decisions-are-based-on-polling",
    "design#7-three-engines-one-set-of-decisions": "design#7-decision-logic-is-shared",
    "design#8-an-operator-decides-what-loses-data": "design#8-recovery-requires-an-operator",
    "design#9-three-stacks-and-nothing-looked-up": "design#9-three-stacks-with-no-lookups",
    "engines#the-one-case-that-is-not-safe": "engines#when-a-rollback-can-lose-the-quorum",
    "github-actions#promote-an-image": "environments#promote-a-release",
    "guarantees#known-defects-of-the-guard": "guarantees#known-exceptions",
    "guarantees#the-tests-do-not-show": "testing#what-has-and-hasnt-been-tested",
    "guarantees#these-can-cost-the-quorum": "guarantees#when-the-quorum-can-be-lost",
    "guarantees#these-mislead-or-go-unreported": "guarantees#monitoring-blind-spots",
    "guarantees#what-holds": "guarantees#what-is-guaranteed",
    "guarantees#what-it-needs-of-aws": "testing#assumptions-about-aws",
    "guard/getting-started#in-a-companys-account": (
        "guard/getting-started#install-in-a-restricted-account"
    ),
    "guard/runbook#a-deployment-waits": "guard/runbook#a-deployment-is-waiting",
    "guard/runbook#restore-the-cluster": "recovery",
    "guard/runbook#runbook": "guard/runbook",
    "guard/runbook#the-data-are-lost": "guard/runbook#data-was-lost",
    "guard/getting-started#upgrade": "changes#update-the-stacks",
    "nats#traps": "nats#pitfalls",
    "operations#change-the-stacks": "changes#update-the-stacks",
    "operations#deploy-to-a-service-that-is-down": "handover#deploy-to-a-service-that-is-down",
    "operations#gaps-in-the-guard": "monitoring#gaps-in-the-guard",
    "operations#irreversible-deployments": "irreversible",
    "operations#logs-and-records": "monitoring#logs-and-records",
    "operations#manage-guards-without-a-configuration-file": (
        "operations#work-without-a-configuration-file"
    ),
    "operations#monitoring": "monitoring",
    "operations#several-guards-and-no-file": "operations#work-without-a-configuration-file",
    "operations#without-the-command": "operations#without-the-cli",
    "performance#a-bad-version": "performance#other-benchmarks",
    "performance#comparing-copies": "performance#other-benchmarks",
    "performance#planner-packages-and-idle-cost": "performance#other-benchmarks",
    "performance#rolling-deployments": "performance#other-benchmarks",
    "performance#stock-servers": "performance#other-benchmarks",
    "performance#the-handover": "performance#other-benchmarks",
    "performance#the-launcher": "performance#other-benchmarks",
    "performance#the-tests": "performance#other-benchmarks",
    "performance#what-a-guard-costs": "before-you-install#what-it-costs",
    "policies": "permissions",
    "policies#what-they-reach-beyond-the-guard": "permissions#access-beyond-the-guard",
    "policies#when-to-print-it-again": "permissions#when-to-regenerate-a-policy",
    "recovery#recovery-of-a-lost-quorum": "recovery",
    "recovery#restore-a-snapshot": "recovery#restore-a-snapshot-by-hand",
    "recovery#what-it-does": "recovery#the-quorum-is-lost",
    "rehearsal#undocumented-behaviour-of-ecs": "selftest#undocumented-behaviour-of-ecs",
    "rehearsal#what-plays-the-service": "rehearsal#choose-the-service-to-rehearse",
    "rehearsal#where-it-differs-from-aws": "testing#where-a-rehearsal-differs-from-aws",
    "rolling": "guard/getting-started",
    "rolling#a-bad-version": "deploy#a-bad-version",
    "rolling#between-deployments": "operations#change-a-guarded-cluster",
    "rolling#deploy": "deploy",
    "rolling#guard-a-running-cluster": "guard/getting-started",
    "rolling#in-a-companys-account": "guard/getting-started#install-in-a-restricted-account",
    "rolling#other-peoples-deployments": "deploy#with-your-pipeline",
    "rolling#rolling-deployments": "before-you-install",
    "rolling#several-guards-and-no-file": "operations#work-without-a-configuration-file",
    "rolling#the-bake": "deploy#the-bake",
    "rolling#upgrade": "changes#update-the-stacks",
    "rules#a-guard-that-only-observes": "rules#observe-only-mode",
    "rules#after-the-deployment": "deploy#after-the-deployment",
    "rules#changes-that-go-one-way": "irreversible",
    "rules#if-there-is-nothing-to-go-back-to": "rules#if-there-is-no-version-to-roll-back-to",
    "rules#one-service-after-the-other": "rules#serial-deployments",
    "rules#overrule-the-guard": "deploy#override-the-guard",
    "rules#the-bake": "deploy#the-bake",
    "rules#twins-and-other-clusters": "rules#duplicate-nodes-and-other-clusters",
    "snaketron#the-table-servers": "snaketron#the-servers-table",
    "testing#coverage": "testing",
    "testing#never-worse-than-no-guard": "testing",
    "testing#the-tests-do-not-show": "testing#what-has-and-hasnt-been-tested",
    "testing#what-it-needs-of-aws": "testing#assumptions-about-aws",
    "troubleshooting#an-operator-must-look": "troubleshooting#manual-action-is-needed",
    "tutorial": "try-it",
    "tutorial#tutorial-guard-a-cluster": "try-it",
    "upgrading#from-010": "upgrading#from-older-releases",
    "upgrading#from-020": "upgrading#from-older-releases",
    "upgrading#from-030": "upgrading#from-older-releases",
    "upgrading#from-040": "upgrading#from-older-releases",
    "upgrading#from-050": "upgrading#from-older-releases",
    "upgrading#from-060": "upgrading#from-older-releases",
    "vault#options-that-hide-or-restrict": "vault#options-that-restrict-access",
    "vault#rights": "vault#permissions",
    "your-own-raft#a-library-with-less": "your-own-raft#libraries-with-fewer-features",
    "your-own-raft#admin-apis-that-can-only-be-read": "your-own-raft#an-existing-admin-api",
    "your-own-raft#hashicorpraft": "your-own-raft#libraries",
    "your-own-raft#openraft": "your-own-raft#libraries",
    "zookeeper#traps": "zookeeper#pitfalls",
}
"""The current location of pages and sections whose old names still appear in installed guards and
users' files. A section that isn't listed has moved with its page."""


def add_to(command: Any) -> None:
    """Define the command's description and options."""
    command.description = (
        "Print a page or section of the manual as Markdown, or list the pages if you omit PAGE. "
        "When a message or generated file refers to a path such as docs/guard/runbook.md, you can "
        "pass that path. This command doesn't call AWS."
    )
    command.epilog = "exit codes: 0 success; 2 bad usage."
    command.add_argument(
        "page",
        nargs="?",
        metavar="PAGE",
        help="the page or section to print, such as recovery or guard/runbook#a-node-is-down",
    )
    command.set_defaults(run=_run_manual)


def _run_manual(options: argparse.Namespace) -> int:
    """Print the requested page or section, or else the list of pages. Return the exit code."""
    if not options.page:
        print_result(_format_contents())
        return ExitCode.OK
    page_name, anchor = resolve_link(options.page)
    files = list_pages()
    if page_name not in files:
        return report_exit(
            "manual", f"unknown page {page_name!r}; choose from {', '.join(files)}", ExitCode.USAGE
        )
    text = files[page_name].read_text(encoding="utf-8")
    if anchor:
        page_sections = split_sections(text)
        if anchor not in page_sections:
            message = f"unknown section {anchor!r}; choose from {', '.join(page_sections)}"
            return report_exit("manual", message, ExitCode.USAGE)
        text = page_sections[anchor]
    print_result(text.rstrip())
    return ExitCode.OK


def list_pages() -> dict[str, Path]:
    """Map each page's name to its file, in the order of the table of contents."""
    docs = bundle.root() / "docs"
    rank = {stem: position for position, stem in enumerate(READING_ORDER)}
    files = [docs / f"{INDEX}.md"]
    for folder in FOLDERS:
        pages = (docs / folder).glob("*.md")
        files += sorted(pages, key=lambda file: (rank.get(file.stem, len(rank)), file.stem))
    return {_parse_page_name(file.as_posix()): file for file in files}


def _parse_page_name(path: str) -> str:
    """Return the page name for a path, such as ``etcd`` for ``docs/servers/etcd.md``."""
    parts = path.removesuffix(".md").split("/")
    with_folder = "/".join(parts[-2:])
    name = with_folder if with_folder in (*QUALIFIED_PAGES, *ALIASES) else parts[-1]
    return ALIASES.get(name, name)


def resolve_link(link: str) -> tuple[str, str]:
    """Return the current page name and anchor for a name, a path, or a link from another page."""
    path, _, anchor = link.strip().lower().partition("#")
    name = _parse_page_name(path)
    if new_location := MOVED.get(f"{name}#{anchor}"):
        name, _, anchor = new_location.partition("#")
    return MOVED.get(name, name), anchor


def _format_contents() -> str:
    """List the pages with their titles, folder by folder."""
    groups: dict[str, list[str]] = {}
    for name, file in list_pages().items():
        title = file.read_text(encoding="utf-8").partition("\n")[0].removeprefix("# ")
        group = "start here" if name == INDEX else file.parent.name
        groups.setdefault(group, []).append(f"  {name:<28}{title}")
    return "\n\n".join("\n".join([f"{group}:", *lines]) for group, lines in groups.items())


def split_sections(page: str) -> dict[str, str]:
    """Map each Markdown heading's anchor to its section, which runs up to the next heading of the
    same or a higher level. Lines in code blocks don't count as headings."""
    code_blocks = [block.span() for block in re.finditer(r"^```.*?^```", page, re.M | re.S)]
    matches = re.finditer(r"^(?P<level>#+) (?P<title>.*)$", page, re.M)
    headings = [
        match
        for match in matches
        if not any(start < match.start() < end for start, end in code_blocks)
    ]
    by_anchor = {}
    for index, heading in enumerate(headings):
        level = len(heading["level"])
        ends = (later.start() for later in headings[index + 1 :] if len(later["level"]) <= level)
        anchor = re.sub(r"[^\w -]", "", heading["title"]).lower().replace(" ", "-")
        by_anchor[anchor] = page[heading.start() : next(ends, len(page))]
    return by_anchor
