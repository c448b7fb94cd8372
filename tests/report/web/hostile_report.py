"""Provides an HTML injection string and a parser for HTML reports."""

from html.parser import HTMLParser

HOSTILE = "</script><script>alert(1)</script><img src=x onerror=alert(1)>\u2028\x1b[2J"


class ParsedPage(HTMLParser):
    """The security-relevant parts of an HTML page.

    ``texts``: the kind and content of each script and style element.
    ``links``: the value of each ``src`` and ``href`` attribute.
    ``policy``: the Content Security Policy.
    """

    def __init__(self, page: str) -> None:
        super().__init__()
        self.texts: list[tuple[str, str]] = []
        self.links: list[str] = []
        self.policy = ""
        self._inside = ""
        self.feed(page)

    def handle_starttag(self, tag: str, attrs: list[tuple[str, str | None]]) -> None:
        attributes = dict(attrs)
        self._inside = tag if tag in ("script", "style") else ""
        self._inside += f" {attributes['type']}" if "type" in attributes and tag == "script" else ""
        self.links += [str(attributes[name]) for name in ("src", "href") if name in attributes]
        self.policy = self.policy or str(attributes.get("content") or "") * (
            "http-equiv" in attributes
        )

    def handle_endtag(self, tag: str) -> None:
        self._inside = ""

    def handle_data(self, data: str) -> None:
        if self._inside:
            self.texts.append((self._inside, data))
