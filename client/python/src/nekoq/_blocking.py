"""The blocking client: each method runs a coroutine of the core on the calling thread."""

from __future__ import annotations

import functools
from collections.abc import Callable, Coroutine, Iterator, Sequence
from typing import TYPE_CHECKING, Any, Concatenate, Generic, ParamSpec, TypeVar

from ._core import background, client, config, discovery, ids, jobs, kv, locks, mq, settings
from ._core.threads import Threads, run

if TYPE_CHECKING:
    from typing_extensions import Self, Unpack

P = ParamSpec("P")
R = TypeVar("R")
W = TypeVar("W")
C = TypeVar("C")
C_co = TypeVar("C_co", covariant=True)
B_co = TypeVar("B_co", bound=background.Background, covariant=True)


class _Facade(Generic[C_co]):
    def __init__(self, core: C_co) -> None:
        self._core = core


def _blocking(
    method: Callable[Concatenate[C, P], Coroutine[Any, Any, R]],
) -> Callable[Concatenate[_Facade[C], P], R]:
    """Return a blocking method with the signature and documentation of a coroutine method."""

    @functools.wraps(method)
    def call(self: _Facade[C], /, *args: P.args, **kwargs: P.kwargs) -> R:
        return run(method(self._core, *args, **kwargs))

    return call


def _returning(
    facade: Callable[[R], W], method: Callable[Concatenate[C, P], R]
) -> Callable[Concatenate[C, P], W]:
    """Return a method whose result is wrapped in a facade."""

    @functools.wraps(method)
    def call(self: C, /, *args: P.args, **kwargs: P.kwargs) -> W:
        return facade(method(self, *args, **kwargs))

    return call


def _forward(method: Callable[Concatenate[C, P], R]) -> Callable[Concatenate[_Facade[C], P], R]:
    """Return a method that calls a plain method of the core."""

    @functools.wraps(method)
    def call(self: _Facade[C], /, *args: P.args, **kwargs: P.kwargs) -> R:
        return method(self._core, *args, **kwargs)

    return call


class _Background(_Facade[B_co]):
    stop = _forward(background.Background.stop)
    wait = _blocking(background.Background.wait)
    close = _blocking(background.Background.close)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()


class Consumer(_Background[background.Background]):
    """Handles messages until it is closed. Then it returns those that it has not started."""


class Worker(_Background[background.Background]):
    """Executes runs until it is closed."""


class Registration(_Background[discovery.Registration]):
    """An instance that stays registered until it is closed."""

    @property
    def id(self) -> str:
        return self._core.id


class ConfigListener(_Background[config.ConfigListener]):
    """Holds the newest version of a group's configuration."""

    @property
    def current(self) -> config.ConfigValues:
        return self._core.current


class Watch(_Background[kv.Watch]):
    """Iterates over changes in order, without gaps or duplicates, until it is closed."""

    next = _blocking(kv.Watch.next)

    def __iter__(self) -> Iterator[kv.Event]:
        while event := self.next():
            yield event


class Lock(_Facade[locks.Lock]):
    """A lock, or the leadership of an election. It is not reentrant."""

    acquire = _blocking(locks.Lock.acquire)
    release = _blocking(locks.Lock.release)
    wait_lost = _blocking(locks.Lock.wait_lost)
    holder = _blocking(locks.Lock.holder)

    @property
    def kind(self) -> str:
        return self._core.kind

    @property
    def name(self) -> str:
        return self._core.name

    @property
    def token(self) -> int:
        """The fencing token of the caller's acquisition. It increases with each holder."""
        return self._core.token

    @property
    def lost(self) -> bool:
        """Whether it was acquired and not released, but may have passed to another process."""
        return self._core.lost

    def __enter__(self) -> Self:
        run(self._core.__aenter__())
        return self

    def __exit__(self, error_type: type[BaseException] | None, *_: object) -> None:
        run(self._core.__aexit__(error_type))


class IDs(_Facade[ids.IDs]):
    create = _blocking(ids.IDs.create)
    set = _blocking(ids.IDs.set)
    next = _blocking(ids.IDs.next)
    batch = _blocking(ids.IDs.batch)
    invoice_number = _blocking(ids.IDs.invoice_number)


class KV(_Facade[kv.KV]):
    get = _blocking(kv.KV.get)
    put = _blocking(kv.KV.put)
    compare_and_set = _blocking(kv.KV.compare_and_set)
    delete = _blocking(kv.KV.delete)
    list = _blocking(kv.KV.list)
    txn = _blocking(kv.KV.txn)
    watch = _returning(Watch, _blocking(kv.KV.watch))


class Config(_Facade[config.Config]):
    get = _blocking(config.Config.get)
    set = _blocking(config.Config.set)
    draft = _blocking(config.Config.draft)
    drafts = _blocking(config.Config.drafts)
    publish = _blocking(config.Config.publish)
    listen = _returning(ConfigListener, _blocking(config.Config.listen))


class MQ(_Facade[mq.MQ]):
    create_topic = _blocking(mq.MQ.create_topic)
    update_topic = _blocking(mq.MQ.update_topic)
    get_topic = _blocking(mq.MQ.get_topic)
    delete_topic = _blocking(mq.MQ.delete_topic)
    create_queue = _blocking(mq.MQ.create_queue)
    update_queue = _blocking(mq.MQ.update_queue)
    get_queue = _blocking(mq.MQ.get_queue)
    delete_queue = _blocking(mq.MQ.delete_queue)
    pause_queue = _blocking(mq.MQ.pause_queue)
    resume_queue = _blocking(mq.MQ.resume_queue)
    create_group = _blocking(mq.MQ.create_group)
    bind = _blocking(mq.MQ.bind)
    unbind = _blocking(mq.MQ.unbind)
    publish = _blocking(mq.MQ.publish)
    publish_many = _blocking(mq.MQ.publish_many)
    enqueue = _blocking(mq.MQ.enqueue)
    enqueue_many = _blocking(mq.MQ.enqueue_many)
    peek = _blocking(mq.MQ.peek)
    retry = _blocking(mq.MQ.retry)
    reject = _blocking(mq.MQ.reject)
    redrive = _blocking(mq.MQ.redrive)
    consume = _returning(Consumer, _blocking(mq.MQ.consume))


class Discovery(_Facade[discovery.Discovery]):
    register = _returning(Registration, _blocking(discovery.Discovery.register))
    lookup = _blocking(discovery.Discovery.lookup)
    pick = _blocking(discovery.Discovery.pick)


class Jobs(_Facade[jobs.Jobs]):
    set = _blocking(jobs.Jobs.set)
    get = _blocking(jobs.Jobs.get)
    delete = _blocking(jobs.Jobs.delete)
    run = _blocking(jobs.Jobs.run)
    get_run = _blocking(jobs.Jobs.get_run)
    wait_run = _blocking(jobs.Jobs.wait_run)
    work = _returning(Worker, _blocking(jobs.Jobs.work))


class Client(_Facade[client.Client]):
    """A client that threads can share. Handlers run on threads of its own.

    `endpoints` are the nodes' client ports or HTTP listeners. The default is NEKOQ_URL,
    NEKOQ_ENDPOINTS, or else 127.0.0.1:9310. See `nekoq.Options` for the options.
    """

    def __init__(
        self, endpoints: str | Sequence[str] | None = None, **options: Unpack[settings.Options]
    ) -> None:
        core = client.Client(Threads(), settings.load(endpoints, options))
        super().__init__(core)
        self.ids = IDs(core.ids)
        self.kv = KV(core.kv)
        self.config = Config(core.config)
        self.mq = MQ(core.mq)
        self.discovery = Discovery(core.discovery)
        self.jobs = Jobs(core.jobs)

    lock = _returning(Lock, _forward(client.Client.lock))
    election = _returning(Lock, _forward(client.Client.election))
    transact = _blocking(client.Client.transact)
    call = _blocking(client.Client.call)
    run_forever = _blocking(client.Client.run_forever)
    stop = _forward(client.Client.stop)
    close = _blocking(client.Client.close)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()
