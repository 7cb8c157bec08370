"""The definitions of topics, queues, consumer groups and bindings."""

from __future__ import annotations

from collections.abc import Mapping
from typing import TYPE_CHECKING, Literal, cast

from .. import api
from .._generated import OPERATIONS
from .encoding import check_fields, with_stored
from .transport import Transport

if TYPE_CHECKING:
    from typing_extensions import Unpack

_TOPIC_FIELDS = OPERATIONS["mq-topic-set"].body_fields
_QUEUE_FIELDS = OPERATIONS["mq-queue-set"].body_fields


class Topology:
    """Settings have the names and types of the REST API."""

    def __init__(self, transport: Transport) -> None:
        self._transport = transport

    async def create_topic(self, name: str, **settings: Unpack[api.MqTopicSetBody]) -> api.Topic:
        """Create a topic. If it exists with other settings, raise `ConflictError`."""
        request = {**settings, "topic": name}
        return cast("api.Topic", await self._transport.call("mq-topic-set", request))

    async def update_topic(
        self, name: str, revision: int, **changes: Unpack[api.MqTopicChanges]
    ) -> api.Topic:
        """Change the given settings of a topic, which must be at this revision.

        The other settings are kept. None restores a setting's default.
        """
        check_fields("update_topic", changes, _TOPIC_FIELDS)
        settings = with_stored(changes, await self.get_topic(name), _TOPIC_FIELDS)
        request = {**settings, "topic": name, "if_revision": revision}
        return cast("api.Topic", await self._transport.call("mq-topic-set", request))

    async def get_topic(self, name: str) -> api.Topic:
        """Return a topic's settings and statistics."""
        return cast("api.Topic", await self._transport.call("mq-topic-get", {"topic": name}))

    async def delete_topic(self, name: str) -> None:
        """Delete a topic with its bindings. Queues keep their messages."""
        await self._transport.call("mq-topic-delete", {"topic": name})

    async def create_queue(self, name: str, **settings: Unpack[api.MqQueueSetBody]) -> api.Queue:
        """Create a queue. If it exists with other settings, raise `ConflictError`."""
        request = {**settings, "queue": name}
        return cast("api.Queue", await self._transport.call("mq-queue-set", request))

    async def update_queue(
        self, name: str, revision: int, **changes: Unpack[api.MqQueueChanges]
    ) -> api.Queue:
        """Change the given settings of a queue, which must be at this revision.

        The other settings are kept. None restores a setting's default.
        """
        check_fields("update_queue", changes, _QUEUE_FIELDS)
        settings = with_stored(changes, await self.get_queue(name), _QUEUE_FIELDS)
        request = {**settings, "queue": name, "if_revision": revision}
        return cast("api.Queue", await self._transport.call("mq-queue-set", request))

    async def get_queue(self, name: str) -> api.Queue:
        """Return a queue's settings and statistics."""
        return cast("api.Queue", await self._transport.call("mq-queue-get", {"queue": name}))

    async def delete_queue(self, name: str) -> None:
        """Delete a queue with its groups, bindings and messages."""
        await self._transport.call("mq-queue-delete", {"queue": name})

    async def pause_queue(self, name: str) -> api.Queue:
        """Stop all deliveries of a queue. It still accepts messages, and its consumers wait."""
        return cast("api.Queue", await self._transport.call("mq-queue-pause", {"queue": name}))

    async def resume_queue(self, name: str) -> api.Queue:
        """End the pause of a queue."""
        return cast("api.Queue", await self._transport.call("mq-queue-resume", {"queue": name}))

    async def create_group(self, queue: str, group: str) -> api.MqGroup:
        """Create a consumer group, which receives the messages that are published from now on."""
        request = {"queue": queue, "group": group}
        return cast("api.MqGroup", await self._transport.call("mq-group-set", request))

    async def bind(
        self,
        topic: str,
        queue: str,
        *,
        key: str | None = None,
        headers: Mapping[str, str] | None = None,
        match: Literal["all", "any"] | None = None,
    ) -> api.Binding:
        """Route a topic's messages to a queue: all, or those that match `key` and `headers`."""
        filters = {"key": key, "headers": dict(headers) if headers else None, "match": match}
        request = {"topic": topic, "queue": queue, **filters}
        return cast("api.Binding", await self._transport.call("mq-bind", request))

    async def unbind(
        self, topic: str, queue: str, *, key: str | None = None, id: str | None = None
    ) -> None:
        """Remove a binding by its `key`, or by its `id` if it has `headers`."""
        request = {"topic": topic, "queue": queue, "key": key, "id": id}
        await self._transport.call("mq-unbind", request)
