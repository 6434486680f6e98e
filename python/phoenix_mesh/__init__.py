"""Durable jobs, requests and topics of a phoenix-mesh, through its HTTP gateway."""

from ._agent_calls import DiscoverOptions, PublishOptions, RequestOptions, SendOptions, StreamOptions
from ._codecs import register_codec
from ._http import ChildOptions, SubmitOptions
from ._level import RELEASE
from ._mesh_calls import LimitOptions, LimitSelector, ListOptions, ScheduleOptions
from .async_client import AsyncJobHandle, AsyncJobs, AsyncMesh
from .client import JobHandle, Jobs, Mesh
from .errors import JobFailed, MeshError, MeshTimeout, TransientError
from .job import AsyncJob, Interrupted, Job, Notification
from .records import (
    AgentDescription,
    JobCounts,
    JobLimit,
    JobRecord,
    JobState,
    JobUpdate,
    OperationDescription,
    ProgressUpdate,
    Publication,
    ScheduleRecord,
    StateUpdate,
)
from .subscription import AsyncSubscription, Subscription
from .worker import Worker

__version__ = RELEASE

__all__ = [
    "AgentDescription",
    "AsyncJob",
    "AsyncJobHandle",
    "AsyncJobs",
    "AsyncMesh",
    "AsyncSubscription",
    "ChildOptions",
    "DiscoverOptions",
    "Interrupted",
    "Job",
    "JobCounts",
    "JobFailed",
    "JobHandle",
    "JobLimit",
    "JobRecord",
    "JobState",
    "JobUpdate",
    "Jobs",
    "LimitOptions",
    "LimitSelector",
    "ListOptions",
    "Mesh",
    "MeshError",
    "MeshTimeout",
    "Notification",
    "OperationDescription",
    "ProgressUpdate",
    "Publication",
    "PublishOptions",
    "RequestOptions",
    "ScheduleOptions",
    "ScheduleRecord",
    "SendOptions",
    "StateUpdate",
    "StreamOptions",
    "SubmitOptions",
    "Subscription",
    "TransientError",
    "Worker",
    "register_codec",
]
