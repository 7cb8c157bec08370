"""The order in which a consumer starts deliveries, whenever they expire and arrive."""

import random

import pytest

from nekoq import Message
from nekoq._core.lanes import Lanes

COUNT = 6


class Simulation:
    """A consumer's lanes, and a server with the messages of one ordering key."""

    def __init__(self, seed: int) -> None:
        self.random = random.Random(seed)
        self.lanes = Lanes()
        self.queue = [str(number) for number in range(COUNT)]
        self.valid: list[Message] = []  # the deliveries that the server has not taken back
        self.running: Message | None = None
        self.outcomes: dict[Message, bool] = {}  # whether the handler has completed
        self.completed: list[str] = []

    def take(self) -> None:
        if not self.valid:
            ids = self.queue[: self.random.randint(1, COUNT)]
            self.valid = [Message(id, b"", order="k", receipt="r") for id in ids]
            self.give_back(self.lanes.add(self.valid, now=0))

    def expire(self) -> None:
        self.valid = []

    def stall(self) -> None:
        self.give_back(self.lanes.give_up_waiting(now=0))

    def give_back(self, messages: list[Message]) -> None:
        self.outcomes |= dict.fromkeys(messages, False)

    def start(self) -> None:
        if not self.lanes.ready:
            return
        assert self.running is None, "two handlers of one key overlap"
        self.running, _ = self.lanes.start()

        if self.running not in self.valid:  # the consumer sees that by its deadline
            self.end(has_completed=False)
        else:
            assert self.running.id == str(len(self.completed)), f"started after {self.completed}"

    def finish(self) -> None:
        if self.running:
            self.end(has_completed=self.random.random() < 0.7)

    def end(self, *, has_completed: bool) -> None:
        assert self.running
        message, self.running = self.running, None
        if has_completed:
            self.completed.append(message.id)

        self.outcomes[message] = has_completed
        may_come_again = not has_completed or message not in self.valid
        self.give_back(self.lanes.finish(message, may_come_again=may_come_again))

    def report(self) -> None:
        if not self.outcomes:
            return
        message = self.random.choice(list(self.outcomes))
        void = [message]

        if self.outcomes.pop(message):
            self.queue.remove(message.id)
            if redelivery := self.lanes.redelivery_of(message):
                self.lanes.drop(redelivery)
                void.append(redelivery)
        self.valid = [one for one in self.valid if one not in void]
        self.lanes.settle(message, now=0)


def test_key_keeps_its_order_and_no_work_is_repeated() -> None:
    for seed in range(500):
        run = Simulation(seed)
        steps = [run.take, run.start, run.finish, run.report, run.expire, run.stall]
        for step in run.random.choices(steps, weights=[3, 4, 2, 3, 2, 1], k=100):
            step()

        # Without further faults, the rest is handled, and nothing stays behind.
        for step in [run.take, run.start, run.finish, run.report] * 200:
            step()
            if not run.queue and not run.outcomes:
                break
        assert run.completed == [str(number) for number in range(COUNT)], f"seed {seed}"
        assert not run.lanes.count_blocked()


def deliveries(ids: str, order: str = "k") -> list[Message]:
    return [Message(id, b"", order=order, receipt="r") for id in ids]


def start_all(lanes: Lanes) -> list[Message]:
    started = []
    while lanes.ready:
        message, _ = lanes.start()
        started.append(message)
        lanes.finish(message, may_come_again=False)
    return started


@pytest.mark.parametrize("last_take", ["1", "12", "1234"])
def test_take_replaces_the_expired_deliveries_of_its_key(last_take: str) -> None:
    lanes = Lanes()
    lanes.add(deliveries("1"), now=0)
    first, _ = lanes.start()
    expired, latest = deliveries("123"), deliveries(last_take)
    lanes.add(expired, now=0)
    assert lanes.add(latest, now=0) == expired

    assert lanes.finish(first, may_come_again=True) == []
    assert start_all(lanes) == []
    lanes.settle(first, now=0)
    assert start_all(lanes) == latest


def test_blocked_lane_holds_up_no_other_and_is_not_given_up() -> None:
    lanes = Lanes()
    lanes.add(deliveries("1"), now=0)
    lanes.start()
    others = deliveries("3", order="l") + deliveries("4", order="")
    lanes.add(deliveries("12") + others, now=0)

    assert (lanes.count_blocked(), len(lanes.ready)) == (2, 2)
    assert lanes.give_up_waiting(now=0) == others
