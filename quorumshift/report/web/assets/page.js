
"use strict";
// Renders a deployment's web page, either as a saved report or with live updates.
// page.py builds the data, and snapshots.py describes the fields of a frame.
// The data includes untrusted text, such as container logs, so never insert it as HTML.

const deployment = {
  ...{ title: "", ending: "running", cause: "", execution: "", began: Date.now() / 1000, ended: null },
  ...{ facts: {}, checks: [], tasks: [], next: "", frames: [], news: [], load: [], actions: [], note: "", remarks: "" },
  ...JSON.parse(document.getElementById("data").textContent),
};
const $ = (id) => document.getElementById(id);
const STATUS_ICONS = { done: "✔", running: "▶", failed: "✘", ended: "■", pending: "·", skipped: "–" };
const NEEDS_GREEN_MESSAGE =
  "The blue voters no longer form a quorum on their own, so a rollback must move the votes back first.";
const COLOUR_HEADINGS = {
  blue: "Blue (previous version)",
  green: "Green (new version)",
  none: "Members without a task",
};
/** Replacement labels by element ID, because a rolling deployment has no traffic shift or lifecycle hooks. */
const ROLLING_LABELS = {
  "key-votes": "the new tasks' share of the votes",
  "key-turn": "rollback started",
  "h-votes": "Steps",
  "h-stages": "Nodes",
  "h-hooks": "Check results",
};

/** Creates an HTML element. Null children are skipped, so callers can include a child conditionally. */
function element(tag, properties, ...children) {
  const created = document.createElement(tag);
  Object.assign(created, properties);
  created.append(...children.filter((child) => child !== null));
  return created;
}

function svgElement(tag, attributes) {
  const created = document.createElementNS("http://www.w3.org/2000/svg", tag);
  for (const [name, value] of Object.entries(attributes)) created.setAttribute(name, value);
  return created;
}

const renderedValues = new Map();
/** Rebuilds an element's children only if `value` has changed, so that the page doesn't jump on every update. */
function renderIfChanged(id, value, buildChildren) {
  const json = JSON.stringify(value ?? null);
  if (renderedValues.get(id) === json) return;
  renderedValues.set(id, json);
  $(id).replaceChildren(...buildChildren(value).filter((child) => child !== null));
}

/** Sets an element's text, and hides the element if the text is empty. */
function setText(id, text) {
  const target = $(id);
  if (target.textContent !== text) target.textContent = text;
  target.hidden = !text;
}

const joinWithDots = (...parts) => parts.filter(Boolean).join(" · ");

/** Formats seconds as, for example, 2:05 or 1:00:00. */
function formatDuration(seconds) {
  const total = Math.max(0, Math.round(seconds));
  const [hours, minutes, remainder] = [Math.floor(total / 3600), Math.floor(total / 60) % 60, total % 60];
  const pad = (number) => String(number).padStart(2, "0");
  return hours ? `${hours}:${pad(minutes)}:${pad(remainder)}` : `${minutes}:${pad(remainder)}`;
}

// A frame is the deployment's state at one time. Frames arrive with only the fields that changed,
// and are stored here with all their fields, so that any frame can be rendered on its own.
const frames = [];
function addFrames(deltas) {
  for (const delta of deltas) frames.push({ ...frames.at(-1), ...delta });
}

const isOver = () => deployment.ending !== "running";
// In a saved report of an unfinished deployment, the clock stops at the time the report was written.
const now = () => (deployment.live ? Date.now() / 1000 : deployment.now);
const endTime = () => deployment.ended ?? Math.max(now(), frames.at(-1)?.at ?? 0);
const duration = () => Math.max(1, endTime() - deployment.began);

/** Returns the latest frame at or before `time`, or the first frame if there is none that early. */
function frameAt(time) {
  let low = 0;
  let high = frames.length;
  while (low < high) {
    const middle = (low + high) >> 1;
    if (frames[middle].at <= time) low = middle + 1;
    else high = middle;
  }
  return frames[Math.max(0, low - 1)] ?? {};
}

let isFollowingLatest = true; // whether the selected time advances as updates arrive
let selectedTime = endTime();

/** Renders the parts of the page that depend on the selected time. */
function render() {
  if (isFollowingLatest) selectedTime = endTime();
  const frame = frameAt(selectedTime + 0.01);
  const showsResult = isFollowingLatest && isOver();
  // With an empty title, the browser tab would show the URL, which contains a live page's access token.
  document.title =
    joinWithDots(
      deployment.name,
      deployment.environment,
      isFollowingLatest ? deployment.title : formatDuration(selectedTime - deployment.began),
      deployment.execution,
    ) || "Deployment";
  const heading = deployment.heading ?? deployment.title;
  // While the heading describes a step, the line below it shows the state of the whole deployment.
  setText("title", showsResult ? deployment.remarks : deployment.title);
  setText("clock", isOver() ? `took ${formatDuration(duration())}` : `running for ${formatDuration(duration())}`);
  setText("about", deployment.execution);
  setText("says", showsResult ? heading : (frame.says ?? "Starting"));
  setText("cause", showsResult ? deployment.cause : "");
  setText("when", formatDuration(selectedTime - deployment.began));
  if (document.activeElement !== $("at") || isFollowingLatest)
    $("at").value = ((selectedTime - deployment.began) / duration()) * 1000;
  $("at").setAttribute("aria-valuetext", `${formatDuration(selectedTime - deployment.began)}: ${frame.says ?? ""}`);
  renderApproval(showsResult ? {} : (frame.approval ?? {}));
  renderTraffic(frame);
  renderCluster(frame);
  renderVotes(frame);
  renderIfChanged("stages", [frame.stages, showsResult], ([stages]) =>
    (stages ?? []).map((stage) => stageItem(stage, showsResult)),
  );
  const firingAlarms = frame.alarms ?? [];
  $("alarms").className = firingAlarms.length ? "bad" : "";
  const noAlarmsText = frame.alarms && !showsResult ? "No alarms are firing" : "";
  setText("alarms", firingAlarms.length ? `In ALARM state: ${firingAlarms.join(", ")}` : noAlarmsText);
  renderEvents();
}

/** Builds a stage's list item. A stage that was still running when the deployment ended is shown as ended. */
function stageItem({ name, status: reportedStatus }, hasEnded) {
  const status = hasEnded && reportedStatus === "running" ? "ended" : reportedStatus;
  const icon = element("span", { role: "img", ariaLabel: status }, STATUS_ICONS[status] ?? "?");
  return element("li", { className: status, title: status }, icon, name);
}

/** Shows the new version's test URL, and the time left to approve the deployment. */
function renderApproval({ testUrl, until }) {
  $("approval").hidden = !until;
  renderIfChanged("trial", testUrl, (url) => {
    if (!url) return [];
    // Don't send a referrer, because a live page's URL contains its access token.
    const link = /^https?:\/\//.test(url) ? element("a", { href: url, target: "_blank", rel: "noreferrer" }, url) : url;
    return ["Try the new version at ", link];
  });
  const secondsLeft = until - selectedTime;
  const consequence = deployment.nodeByNode
    ? "After that, the deployment times out."
    : "After that, the deployment rolls back.";
  setText(
    "left",
    secondsLeft > 0
      ? `About ${formatDuration(secondsLeft)} left to approve. ${consequence}`
      : "The approval has timed out.",
  );
}

function renderTraffic({ traffic, stages }) {
  // Until the first stage is reported, all traffic still goes to blue.
  renderIfChanged("traffic", traffic ?? (stages ? null : { blue: 100, green: 0 }), (weights) => {
    if (!weights) return ["The traffic split is unknown."];
    return ["blue", "green"].map((colour) => {
      if (!weights[colour]) return null;
      const segment = element("span", { className: colour }, `${colour} ${weights[colour]}%`);
      segment.style.flexGrow = weights[colour];
      return segment;
    });
  });
}

function renderCluster({ nodes, cluster, sides }) {
  renderIfChanged("quorum", cluster, (health) => {
    if (!health) return ["The cluster has not been polled yet."];
    if (health.quorum === 0)
      return [`${health.healthy} nodes are ready. Quorum status is unknown for this server type`];
    if (!health.leader)
      return [element("strong", { className: "bad" }, "No leader is confirmed"), ", so the voters' health is unknown"];
    if (health.isChanging) return [`The membership is changing. Leader: ${health.leader} (term ${health.term})`];
    const voterSummary = `${health.healthy} of ${health.voters} ${health.voters === 1 ? "voter" : "voters"} healthy (${health.quorum} required)`;
    const tolerance = health.tolerance ?? -1;
    const toleranceText =
      tolerance < 0 ? "the quorum is unconfirmed" : tolerance === 0 ? "no more can fail" : `${tolerance} can fail`;
    const leader = `. Leader: ${health.leader} (term ${health.term})`;
    return [
      `${voterSummary}, so `,
      element("strong", { className: tolerance < 1 ? "bad" : "" }, toleranceText),
      leader,
    ];
  });
  if (deployment.nodeByNode)
    return renderIfChanged("nodes", nodes, (allNodes) => [
      element("ul", {}, ...mergeDuplicateNodes(allNodes ?? []).map(nodeTile)),
    ]);
  renderIfChanged("nodes", [nodes, sides], ([allNodes]) =>
    Object.keys(COLOUR_HEADINGS).map((colour) => {
      const group = (allNodes ?? []).filter((node) => node.colour === colour);
      if (!group.length) return null;
      return element(
        "div",
        {},
        element("h3", {}, sides?.[colour] ?? COLOUR_HEADINGS[colour]),
        element("ul", {}, ...group.map(nodeTile)),
      );
    }),
  );
}

const byName = (a, b) => a.localeCompare(b, "en", { numeric: true });

/** Merges entries with the same name. An unresponsive node appears twice: as a cluster member and as a task. */
function mergeDuplicateNodes(nodes) {
  const merged = new Map();
  for (const node of nodes) {
    const duplicate = merged.get(node.name);
    const [task, member] = duplicate?.ended ? [node, duplicate] : [duplicate, node];
    merged.set(node.name, duplicate ? { ...task, standing: member.standing, healthy: false } : node);
  }
  return [...merged.values()].sort((a, b) => byName(a.name, b.name));
}

function nodeTile(node) {
  const colourClass = !deployment.nodeByNode ? node.colour : node.ended ? "none" : node.new ? "new" : "old";
  const isMember = node.standing !== "outside";
  const isUnhealthy = (isMember && !node.healthy) || (node.ended && isMember);
  const role = node.leads ? "★ leader" : isMember ? node.standing : "non-voter";
  const state = node.ended ? "task stopped" : isUnhealthy ? "not healthy" : isMember || node.healthy ? "" : "starting";
  const lag = node.lag == null ? "" : `lag ${node.lag.toLocaleString("en")}`;
  return element(
    "li",
    { className: `node ${colourClass} ${node.standing} ${isUnhealthy ? "sick" : ""}` },
    element("b", {}, node.name),
    element("span", {}, element("strong", {}, role), node.locked ? " · locked" : ""),
    node.revision ? element("span", {}, `${node.revision}, ${node.new ? "new" : "old"}`) : null,
    node.address === node.name ? null : element("span", {}, node.address), // a shared report replaces addresses with names
    node.zone ? element("span", {}, node.zone) : null,
    // Keep this line even when it's blank, so that the tile's height doesn't change.
    state
      ? element("span", { className: "state" }, state + (node.lag ? `, ${lag}` : ""))
      : element("span", { title: lag && "Log entries behind the leader" }, lag || "\u00a0"),
  );
}

function renderVotes({ votes, steps, turns = [] }) {
  $("votes").hidden = !votes;
  if (!votes) return;
  const goalChangesAt = (index) => turns.filter((change) => change.done === index).map(goalChangeItem);
  renderIfChanged("path", [votes.done, steps, turns], ([done, rows]) => [
    ...rows.flatMap((row, index) => {
      const className = index < done ? "done" : index === done ? "now" : "next";
      const title = "tolerance" in row ? `${row.why} Fault tolerance after this step: ${row.tolerance}.` : row.why;
      const marker = row.noReturn
        ? element("li", { className: "mark", title: NEEDS_GREEN_MESSAGE }, "from here the quorum needs green")
        : null;
      return [
        ...goalChangesAt(index),
        marker,
        element("li", { className, title }, index < done ? `✔ ${row.step}` : row.step),
      ];
    }),
    ...goalChangesAt(rows.length),
  ]);
  setText(
    "crossed",
    votes.crossed && !(isFollowingLatest && deployment.ending === "deployed") ? NEEDS_GREEN_MESSAGE : "",
  );
  setText("refused", votes.refused ? `Refused: ${votes.refused}` : "");
}

/** Marks where the handover reversed. It gets its own line, because the later steps move the votes the other way. */
function goalChangeItem({ goal, why }) {
  const rollbackLabel = deployment.nodeByNode ? "↩ rolled back" : "↩ rolled back to blue";
  const label = goal === "blue" ? rollbackLabel : "↪ resumed the handover to green";
  return element("li", { className: "turn" }, element("strong", {}, label), why ? `: ${why}` : "");
}

/** Renders the parts of the page that don't depend on the selected time. */
function renderOverview() {
  const owner = deployment.name && `${deployment.nodeByNode ? "Guard" : "Service"} ${deployment.name}`;
  setText("where", joinWithDots(owner, deployment.cluster && `cluster ${deployment.cluster}`, deployment.region));
  for (const id of ["environment", "ask-environment"])
    setText(id, deployment.environment ? `Environment: ${deployment.environment}` : "");
  $("shift").hidden = $("key-traffic").hidden = Boolean(deployment.nodeByNode);
  if (deployment.nodeByNode) for (const [id, text] of Object.entries(ROLLING_LABELS)) $(id).textContent = text;
  renderIfChanged("facts", deployment.facts, (facts) =>
    Object.entries({ ...facts, next: deployment.next })
      .filter(([, text]) => text)
      .flatMap(([name, text]) => [
        element("dt", {}, name),
        element("dd", {}, name === "next" ? element("code", {}, text) : text),
      ]),
  );
  $("hooks").hidden = !deployment.checks.length;
  renderIfChanged("checks", deployment.checks, (checks) => checks.map(checkResult));
  const tasks = deployment.tasks;
  $("failed").hidden = !tasks.length;
  renderIfChanged("tasks", tasks, (stoppedTasks) =>
    stoppedTasks.map((task, index) =>
      element(
        "details",
        { open: index === 0, ontoggle: showEndOfLog },
        element("summary", {}, `${task.node ? `${task.node}, task ` : ""}${task.task}: ${task.reason}`),
        task.log ? element("pre", {}, task.log) : null,
      ),
    ),
  );
  renderTrack();
  renderLanes();
  renderLoad();
}

/** Scrolls to the end of a task's log, where the cause of a crash usually is. */
function showEndOfLog({ target }) {
  const log = target.querySelector("pre");
  if (log) log.scrollTop = log.scrollHeight;
}

function checkResult({ name, passed, reason, evidence }) {
  const className = passed ? "check" : "check bad";
  const text = `${passed ? "✔" : "✘"} ${name}: ${passed ? "pass" : "FAIL"}. ${reason}`;
  if (!evidence || !Object.keys(evidence).length) return element("p", { className }, text);
  const evidenceBlock = element("pre", {}, JSON.stringify(evidence, null, 1));
  return element("details", { className }, element("summary", {}, text), evidenceBlock);
}

/** Converts a time to an x coordinate. Every chart's viewBox is 1000 units wide. */
const timeToX = (time) => Math.min(1000, Math.max(0, ((time - deployment.began) / duration()) * 1000));

/** Draws the slider's chart: green's traffic as an area, its votes as a line, and failures and reversals as marks. */
function renderTrack() {
  const failurePositions = new Set(
    deployment.news.filter((event) => event.bad).map((event) => Math.round(timeToX(event.at))),
  );
  const goalChangeFrames = frames.filter(
    (frame, index) => frame.turns?.length > (frames[index - 1]?.turns?.length ?? 0),
  );
  $("key-turn").hidden = !goalChangeFrames.length;
  $("track").replaceChildren(
    svgElement("path", {
      class: "t-traffic",
      d: `M0 60${stepPath("traffic", (weights) => 60 - 0.6 * weights.green)}V60Z`,
    }),
    svgElement("path", { class: "t-votes", d: `M0 57${stepPath("nodes", (nodes) => 57 - 54 * newVoterShare(nodes))}` }),
    svgElement("path", { class: "t-bad", d: [...failurePositions].map((x) => `M${x} 0V12`).join("") }),
    svgElement("path", { class: "t-turn", d: goalChangeFrames.map((frame) => `M${timeToX(frame.at)} 0V60`).join("") }),
  );
}

/** Builds the SVG path commands for a step chart of one frame field. */
function stepPath(field, valueToY) {
  let [path, previous] = ["", undefined];
  for (const frame of frames) {
    if (frame[field] === previous) continue;
    previous = frame[field];
    path += `H${timeToX(frame.at)}V${valueToY(previous)}`;
  }
  return `${path}H1000`;
}

function newVoterShare(nodes) {
  const voters = nodes.filter((node) => ["voter", "node"].includes(node.standing));
  const isNew = (node) => (deployment.nodeByNode ? node.new : node.colour === "green");
  return voters.length ? voters.filter(isNew).length / voters.length : 0;
}

const BAR_HEIGHTS = { leader: 18, voter: 10, node: 10, learner: 3, outside: 3 };

/** Draws a rolling deployment as one lane per node. A new bar starts when the node's task, role or health changes. */
function renderLanes() {
  if (!deployment.nodeByNode) return;
  const lanes = new Map();
  const polls = frames.filter((frame, index) => frame.nodes && frame.nodes !== frames[index - 1]?.nodes);
  polls.forEach((frame, index) => {
    for (const node of mergeDuplicateNodes(frame.nodes)) {
      const name = node.name.split("/")[0]; // tasks of the same per-node service share a lane
      const bars = lanes.get(name) ?? [];
      const role = node.leads ? "leader" : node.standing;
      const isUnhealthy = role !== "outside" && (node.ended || !node.healthy);
      const task = node.ended ? "" : [node.revision, node.task].filter(Boolean).join(" ");
      const [lastBar, to] = [bars.findLast((bar) => bar.task === task), polls[index + 1]?.at ?? endTime()];
      if (lastBar?.role === role && lastBar.isUnhealthy === isUnhealthy && lastBar.to === frame.at) lastBar.to = to;
      else bars.push({ task, role, isUnhealthy, isNew: node.new, from: frame.at, to });
      lanes.set(name, bars);
    }
  });
  $("over-time").hidden = !lanes.size;
  // If one service runs all the nodes, each task has its own lane, so sort the lanes by start time.
  const rows = [...lanes].sort(
    ([nameA, barsA], [nameB, barsB]) => barsA[0].from - barsB[0].from || byName(nameA, nameB),
  );
  $("lanes").replaceChildren(
    ...bakeAndVerdictRow(),
    ...rows.flatMap(([name, bars]) => laneRow(name, bars)),
    ...axisRow(),
  );
}

/** Builds a caption that starts at `time`. Past `maxStartPercent` of the width, it ends there instead, so that it fits. */
function captionAt(time, text, className = "", maxStartPercent = 60) {
  const [caption, percent] = [element("span", { className }, text), timeToX(time) / 10];
  const isRightAligned = percent > maxStartPercent;
  if (isRightAligned) caption.style.right = `${100 - percent}%`;
  else caption.style.left = `${percent}%`;
  caption.style.maxWidth = `${isRightAligned ? percent : 100 - percent}%`;
  caption.classList.toggle("ends", isRightAligned);
  return caption;
}

/** Returns each bake period as [start, end], and the first frame with a verdict on the new version. */
function findBakesAndVerdict() {
  const bakeStarts = frames.filter((frame, index) => frame.bakes && !frames[index - 1]?.bakes);
  const bakes = bakeStarts.map(({ at }) => [
    at,
    frames.find((later) => later.at > at && !later.bakes)?.at ?? endTime(),
  ]);
  return { bakes, verdict: frames.find((frame) => frame.verdict) };
}

function bakeAndVerdictRow() {
  const { bakes, verdict } = findBakesAndVerdict();
  const bakeCaptions = element(
    "p",
    { className: "captions" },
    ...bakes.map(([from]) => captionAt(from, "bake", "", 85)),
  );
  const verdictCaption =
    verdict && captionAt(verdict.at, `verdict: ${verdict.verdict}`, verdict.verdict === "good" ? "" : "bad");
  return [
    element("dt", {}),
    element(
      "dd",
      { id: "marks" },
      verdictCaption ? element("p", { className: "captions" }, verdictCaption) : null,
      bakeCaptions,
    ),
  ];
}

function axisRow() {
  const step = [5, 15, 30, 60, 120, 300, 600, 1800, 3600, 21600].find((seconds) => duration() / seconds <= 6) ?? 86400;
  const times = Array.from({ length: Math.floor((0.85 * duration()) / step) + 1 }, (_, index) => index * step);
  const ticks = times.map((offset) => captionAt(deployment.began + offset, formatDuration(offset), "", 100));
  return [element("dt", {}), element("dd", { id: "axis" }, element("p", { className: "captions" }, ...ticks))];
}

function laneRow(name, bars) {
  const describeBar = (bar) =>
    `${formatDuration(bar.from - deployment.began)} ${bar.task} ${bar.role === "outside" ? "non-voter" : bar.role}${bar.isUnhealthy ? ", not healthy" : ""}`;
  const chart = svgElement("svg", {
    viewBox: "0 0 1000 20",
    preserveAspectRatio: "none",
    role: "img",
    "aria-label": bars.map(describeBar).join("; "),
  });
  const { bakes, verdict } = findBakesAndVerdict();
  for (const [from, to] of bakes)
    chart.append(
      svgElement("rect", { class: "m-bake", x: timeToX(from), y: 0, width: timeToX(to) - timeToX(from), height: 20 }),
    );
  for (const bar of bars) {
    const [height, kind] = [BAR_HEIGHTS[bar.role] ?? 3, bar.isUnhealthy ? "sick" : bar.isNew ? "new" : "old"];
    const width = Math.max(3, timeToX(bar.to) - timeToX(bar.from));
    chart.append(
      svgElement("rect", {
        class: `l-${kind}`,
        x: Math.min(997, timeToX(bar.from)),
        y: 10 - height / 2,
        width,
        height,
      }),
    );
  }
  if (verdict) chart.append(svgElement("path", { class: "t-turn", d: `M${timeToX(verdict.at)} 0V20` }));
  const firstBars = bars.filter(
    (bar, index) => bar.task && bars.findIndex((other) => other.task === bar.task) === index,
  );
  const captions = firstBars.map((bar, index) => {
    const caption = captionAt(bar.from, bar.task, "task", firstBars[index + 1] ? 100 : 60);
    caption.title = bar.task;
    if (firstBars[index + 1])
      caption.style.maxWidth = `${(timeToX(firstBars[index + 1].from) - timeToX(bar.from)) / 10}%`;
    return caption;
  });
  // A caption that runs to the left would cover the one before it, so it gets its own line.
  const extraLines = captions.length > 1 && captions.at(-1).classList.contains("ends") ? [[captions.pop()]] : [];
  const lines = [captions, ...extraLines].map((line) => element("p", { className: "captions" }, ...line));
  return [element("dt", {}, name), element("dd", {}, chart, ...lines)];
}

/** Draws a rehearsal's load, with bars for the requests per second and a line for each second's slowest write. */
function renderLoad() {
  const load = deployment.load;
  $("load").hidden = !load.length;
  if (!load.length) return;
  const peakRequests = Math.max(...load.map((second) => second.total), 1);
  const slowest = Math.max(...load.map((second) => second.slowest), 1);
  const [total, failed] = ["total", "failed"].map((key) => load.reduce((sum, second) => sum + second[key], 0));
  setText(
    "requests",
    `${total.toLocaleString("en")} sent, ${failed.toLocaleString("en")} failed; the slowest write took ${Math.round(slowest)} ms`,
  );
  $("chart").setAttribute("aria-label", $("requests").textContent);
  const barWidth = Math.max(1, 1000 / duration());
  const bar = (at, count) => (count ? `M${timeToX(at)} 120v${(-100 * count) / peakRequests}h${barWidth}V120Z` : "");
  const latencyPoints = load
    .map((second) => `${timeToX(second.at)},${118 - (second.slowest / slowest) * 110}`)
    .join(" ");
  $("chart").replaceChildren(
    svgElement("path", { class: "c-ok", d: load.map((second) => bar(second.at, second.total)).join("") }),
    svgElement("path", { class: "c-bad", d: load.map((second) => bar(second.at, second.failed)).join("") }),
    svgElement("polyline", { class: "c-slow", points: latencyPoints }),
  );
}

const MAX_EVENT_ROWS = 500; // a longer history shows only the events around the selected time
const eventWindow = { from: 0, rows: [], at: null };

function renderEvents() {
  const [events, list, half] = [deployment.news, $("log"), MAX_EVENT_ROWS / 2];
  const firstFutureIndex = events.findIndex((event) => event.at > selectedTime + 0.01);
  const pastCount = firstFutureIndex < 0 ? events.length : firstFutureIndex;
  // Move the window by half its size at a time, so that the rows stay in place for as long as possible.
  const from = half * Math.max(0, Math.min(Math.floor(pastCount / half), Math.ceil(events.length / half) - 1) - 1);
  const isAtEnd = list.scrollTop + list.clientHeight >= list.scrollHeight - 40;
  const hasMoved = from !== eventWindow.from || (!isFollowingLatest && selectedTime !== eventWindow.at);
  if (from !== eventWindow.from) {
    list.replaceChildren();
    eventWindow.rows = [];
  }
  const added = events.slice(from + eventWindow.rows.length, from + MAX_EVENT_ROWS).map(eventRow);
  list.append(...added);
  eventWindow.rows.push(...added);
  eventWindow.rows.forEach((row, index) => row.classList.toggle("later", from + index >= pastCount));
  Object.assign(eventWindow, { from, at: selectedTime });
  if (hasMoved) keepInView(list, eventWindow.rows[pastCount - from - 1]);
  else if (added.length && deployment.live && isAtEnd) list.scrollTop = list.scrollHeight;
  const formatCount = (number, label) => (number > 0 ? `${number.toLocaleString("en")} ${label}` : "");
  const unlisted = [formatCount(from, "earlier"), formatCount(events.length - from - MAX_EVENT_ROWS, "later")]
    .filter(Boolean)
    .join(" and ");
  setText("unlisted", unlisted && `${unlisted} events are not listed. Move the time slider to see them.`);
}

/** Scrolls the list if the item is out of view. scrollIntoView() would scroll the whole page too. */
function keepInView(list, item) {
  if (!item) return;
  const top = item.offsetTop - list.offsetTop;
  const isVisible = top >= list.scrollTop && top + item.offsetHeight <= list.scrollTop + list.clientHeight;
  if (!isVisible) list.scrollTop = top - list.clientHeight / 2;
}

function eventRow({ at, kind, text, bad }) {
  const offset = at - deployment.began;
  const link = element("a", { href: `#at=${offset.toFixed(2)}`, title: "Jump to this time" }, formatDuration(offset));
  return element("li", { className: bad ? "bad" : "" }, link, element("span", {}, kind), element("span", {}, text));
}

function seekTo(time) {
  selectedTime = Math.min(endTime(), Math.max(deployment.began, time));
  isFollowingLatest = selectedTime >= endTime() - duration() / 500;
  render();
}

let playbackTimer = 0;
function setPlaying(shouldPlay) {
  clearInterval(playbackTimer);
  playbackTimer = 0;
  $("play").textContent = shouldPlay ? "Pause" : "Replay";
  if (!shouldPlay) return;
  if (isFollowingLatest) seekTo(deployment.began);
  const secondsPerTick = duration() / 200; // 200 ticks of 100 ms replay any deployment in 20 seconds
  playbackTimer = setInterval(() => {
    seekTo(selectedTime + secondsPerTick);
    if (isFollowingLatest) setPlaying(false);
  }, 100);
}

$("at").addEventListener("input", (event) => {
  setPlaying(false);
  seekTo(deployment.began + (Number(event.target.value) / 1000) * duration());
});
$("play").addEventListener("click", () => setPlaying(!playbackTimer));

// A live page gets updates from the quorumshift command that serves it, and sends actions back to that command.

function applyUpdate(update) {
  const { frames: newFrames = [], news = [], load = [], ...rest } = update;
  if ("note" in rest && rest.note !== deployment.note) showMessage(rest.note, false);
  Object.assign(deployment, rest);
  deployment.news.push(...news);
  deployment.load.push(...load);
  addFrames(newFrames);
  renderActions();
  renderOverview();
  render();
}

function renderActions() {
  $("actions").hidden = !deployment.live || !deployment.actions.length;
  renderIfChanged("actions", deployment.actions, (actions) =>
    actions.map((action) => {
      const button = element(
        "button",
        { type: "button", title: action.does, className: action.style ?? "" },
        action.label,
      );
      button.addEventListener("click", () => confirmAction(action));
      return button;
    }),
  );
}

function confirmAction(action) {
  const dialog = $("ask");
  const [cancelButton, confirmButton] = dialog.querySelectorAll("button");
  $("does").textContent = action.does;
  confirmButton.textContent = action.label;
  confirmButton.className = action.style ?? "";
  cancelButton.onclick = () => dialog.close();
  confirmButton.onclick = async () => {
    dialog.close();
    showMessage(`${action.label}: sending request…`, true);
    try {
      const response = await fetch(`${deployment.live}/act`, {
        method: "POST",
        headers: { "Content-Type": "application/json" },
        body: JSON.stringify({ action: action.name }),
      });
      const { said } = await response.json();
      showMessage(said, response.ok);
    } catch {
      showMessage(
        "The quorumshift command that serves this page did not respond. Your request may or may not have been applied.",
        false,
      );
    }
  };
  dialog.showModal();
  cancelButton.focus();
}

function showMessage(text, isSuccess) {
  setText("link", text);
  $("link").className = isSuccess ? "good" : "";
}

/** Seeks to the time in the URL fragment, if any. For example, #at=95 is 95 seconds after the start. */
function seekToUrlFragment() {
  const match = /^#at=([\d.]+)$/.exec(location.hash);
  if (match) seekTo(deployment.began + Number(match[1]));
}
addEventListener("hashchange", seekToUrlFragment);

function subscribeToUpdates() {
  const stream = new EventSource(`${deployment.live}/events?after=${deployment.number}`);
  let failureCount = 0;
  stream.onopen = () => {
    if (failureCount) showMessage("", true);
    failureCount = 0;
    renderActions();
  };
  stream.onmessage = (event) => {
    applyUpdate(JSON.parse(event.data));
    if (isOver()) {
      stream.close();
      clearInterval(clockTimer);
    }
  };
  stream.onerror = () => {
    failureCount += 1;
    if (failureCount > 1) stream.close(); // the command has exited, and another process may reuse its port
    $("actions").hidden = true;
    // An execution's name can't contain a double quote, a dollar sign or a backslash.
    const name = /^\w[\w.-]*$/.test(deployment.execution) ? deployment.execution : `-- "${deployment.execution}"`;
    const stopHint = deployment.execution ? ` To stop it, run: quorumshift stop ${name}` : "";
    showMessage(
      `This page is no longer updating, because the quorumshift command has exited. The deployment continues.${stopHint}`,
      false,
    );
  };
  const clockTimer = setInterval(render, 1000);
}

addFrames(deployment.frames);
renderActions();
renderOverview();
render();
seekToUrlFragment();
if (deployment.note) showMessage(deployment.note, false);
if (deployment.live && !isOver()) subscribeToUpdates();
