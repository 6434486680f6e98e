"""Durable jobs, requests and topics of a phoenix-mesh, through its HTTP gateway."""

from ._http import ChildOptions, SubmitOptions
from .errors import JobFailed, MeshError, MeshTimeout, TransientError

__version__ = "0.4.0"

__all__ = ["ChildOptions", "JobFailed", "MeshError", "MeshTimeout", "SubmitOptions", "TransientError"]
