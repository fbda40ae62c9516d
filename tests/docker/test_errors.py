"""What a Swarm's refusal of a service means: the words are those of Docker Engine 20.10 and 28.5."""

import pytest

from skep.docker.decode import service_kind
from skep.model.errors import (
    ConflictError,
    RecreateRequiredError,
    RejectedError,
    SkepError,
    SpecRefusedError,
    UnavailableError,
)

RPC = "rpc error: code = "


@pytest.mark.parametrize(
    ("status", "message", "kind"),
    [
        (400, f"{RPC}InvalidArgument desc = name must be valid as a DNS name component", SpecRefusedError),
        (500, f"{RPC}Unknown desc = value '\"\"' is invalid", SpecRefusedError),
        (500, f"{RPC}Unknown desc = raft: raft message is too large and can't be sent", SpecRefusedError),
        (500, f"{RPC}ResourceExhausted desc = grpc: received message larger than max (5 vs. 4)", SpecRefusedError),
        (501, f"{RPC}Unimplemented desc = service mode change is not allowed", RecreateRequiredError),
        (403, "The network x cannot be used with services.", SpecRefusedError),
        (
            400,
            f"{RPC}InvalidArgument desc = port '80' is already in use by service 'web' (x) as an ingress port",
            RejectedError,
        ),
        (400, f"{RPC}InvalidArgument desc = secret not found: key", RejectedError),
        (409, f"{RPC}AlreadyExists desc = name conflicts with an existing object", ConflictError),
        (500, f"{RPC}Unknown desc = update out of sequence", ConflictError),
        (503, f"{RPC}Unknown desc = The swarm does not have a leader.", UnavailableError),
        (500, "a fault of the engine", UnavailableError),
    ],
)
def test_a_service_is_refused_for_good_or_for_now(status: int, message: str, kind: type[SkepError]) -> None:
    assert service_kind(status, message) is kind
