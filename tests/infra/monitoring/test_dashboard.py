"""Tests the metrics, commands and links on a blue/green service's CloudWatch dashboard."""

import json
import re
from urllib.parse import unquote

from quorumshift.cli.main import build_parser
from quorumshift.config.settings import evidence_group
from tests.infra.template import Template


def test_dashboard_shows_execution_load_balancer_and_raft_metrics(template: Template) -> None:
    page = template.one("AWS::CloudWatch::Dashboard")
    assert page["DashboardName"] == "sample"
    widgets = json.loads(template.text(page["DashboardBody"]))["widgets"]
    shown = {
        (metric[0], metric[1])
        for widget in widgets
        for metric in widget["properties"].get("metrics", ())
    }
    assert shown == {
        *(("AWS/States", f"Executions{end}") for end in ("Started", "Succeeded", "Failed")),
        *(("AWS/States", f"Executions{end}") for end in ("TimedOut", "Aborted")),
        ("AWS/ApplicationELB", "RequestCount"),
        ("AWS/ApplicationELB", "HTTPCode_Target_5XX_Count"),
        ("AWS/ApplicationELB", "TargetResponseTime"),
        ("AWS/ApplicationELB", "HealthyHostCount"),
        *(("quorumshift", name) for name in ("Voters", "LeaderChanges", "Lag", "GreenTraffic")),
    }
    (hosts,) = [each for each in widgets if each["properties"].get("title") == "Healthy hosts"]
    assert len(hosts["properties"]["metrics"]) == 2  # blue and green


def test_every_alarm_names_the_environment_in_its_description(template: Template) -> None:
    alarms = template.of("AWS::CloudWatch::Alarm").values()
    assert {template.text(alarm["AlarmDescription"]).rpartition(". ")[2] for alarm in alarms} == {
        "Environment: staging."
    }


def test_commands_in_the_dashboard_and_alarm_descriptions_are_valid(template: Template) -> None:
    """The dashboard's text also links to the evidence log."""
    page = template.one("AWS::CloudWatch::Dashboard")
    first, *_ = json.loads(template.text(page["DashboardBody"]))["widgets"]
    alarms = template.of("AWS::CloudWatch::Alarm").values()
    texts = [
        first["properties"]["markdown"],
        *(template.text(each["AlarmDescription"]) for each in alarms),
    ]
    assert len(texts) == 1 + 6 + 7  # the dashboard, the target groups' alarms, and the other alarms
    for text in texts:
        commands = [" ".join(each.split()) for each in re.findall(r"`(quorumshift [^`]+)`", text)]
        assert commands, text
        for command in commands:
            assert build_parser().parse_args(command.split()[1:])
            needs_file = command.startswith("quorumshift install")  # it follows an edit of the file
            assert needs_file or " --name sample --region " in command
    group = re.search(r"#logsV2:log-groups/log-group/(\S+)\)", texts[0])
    assert group
    assert unquote(unquote(group[1].replace("$", "%"))) == evidence_group("sample")
