"""Durable jobs, requests and topics of a phoenix-mesh, through its HTTP gateway."""

from ._agent_calls import PublishOptions, RequestOptions, SendOptions, StreamOptions
from ._codecs import register_codec
from ._http import ChildOptions, SubmitOptions
from .async_client import AsyncJobHandle, AsyncMesh
from .client import JobHandle, Mesh
from .errors import JobFailed, MeshError, MeshTimeout, TransientError
from .job import AsyncJob, Interrupted, Job, Notification
from .records import JobRecord, JobState, JobUpdate, ProgressUpdate, StateUpdate
from .worker import Worker

__version__ = "0.5.0"

__all__ = [
    "AsyncJob",
    "AsyncJobHandle",
    "AsyncMesh",
    "ChildOptions",
    "Interrupted",
    "Job",
    "JobFailed",
    "JobHandle",
    "JobRecord",
    "JobState",
    "JobUpdate",
    "Mesh",
    "MeshError",
    "MeshTimeout",
    "Notification",
    "ProgressUpdate",
    "PublishOptions",
    "RequestOptions",
    "SendOptions",
    "StateUpdate",
    "StreamOptions",
    "SubmitOptions",
    "TransientError",
    "Worker",
    "register_codec",
]
