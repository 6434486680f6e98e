"""The protocol level. A worker serves only the gateways of its own level."""

from .errors import MeshError

PROTOCOL_LEVEL = 1
RELEASE = "0.6.0"
INCOMPATIBLE = "ERR_INCOMPATIBLE"


def gateway_without_level() -> MeshError:
    """A gateway that has another level writes this error itself."""
    return MeshError(
        INCOMPATIBLE,
        f"The gateway runs phoenix-mesh 0.5.0 or earlier (protocol level 0), and this Python worker runs {RELEASE} "
        f"(protocol level {PROTOCOL_LEVEL}). To upgrade, stop all nodes, back up their data folders, "
        "install the same release on every node and Python worker, and start them.",
    )
