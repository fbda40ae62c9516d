"""Problems and messages for the tests of alerts."""

from dataclasses import replace

from skep.model.alerts import Alert, Message

NOON_S = 1_800_014_400.0
"""15 January 2027, 12:00 UTC."""

NODE_DOWN = Alert(
    id="node/prod/n2",
    kind="node",
    name="worker-2",
    cluster="prod",
    reason="NodeDown",
    cause="node is down, and no group replaces it",
    error="heartbeat failure",
    affects="shop_db, shop_web",
    advice="Start its machine, or remove the node with `docker node rm n2`.",
    command="skep cluster describe prod",
    since_s=NOON_S - 31,
)

MARKUP = (
    "@everyone <!channel> <@U1> @**all** [CQ:at,qq=all] [pay](http://a.invalid) <b>x</b> &lt;i&gt; `x` _x_ __x__ "
    "~~x~~ ||x|| #general =?utf-8?q?=0D=0A?=\r\nBcc: eve@example.org\x1b[2J\u202e\ud800"
)
HOSTILE = replace(NODE_DOWN, name=MARKUP, cause=MARKUP, error=MARKUP, affects=MARKUP)


def message(*problems: Alert) -> Message:
    return Message("0123456789abcdef", "skep", NOON_S, problems)
