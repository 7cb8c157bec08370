"""A program loads only the parts of the SDK that it uses."""

import inspect
import subprocess
import sys
from typing import Any, get_type_hints

import pytest

import nekoq
from nekoq._generated import GENERATOR_OPTIONS
from nekoq.testing import LocalSwitch

SLOW_MODULES = {
    "asyncio",
    "importlib.metadata",
    "nekoq._core.json_decoding",
    "nekoq._generated_types",
    "nekoq.testing",
    "tempfile",
}

FIRST_CALLS = """
import nekoq

with nekoq.Client(sys.argv[1]) as client:
    name = sys.argv[2]
    queue = client.mq.create_queue(name)
    client.mq.update_queue(name, queue["revision"], max_deliveries=3)
    client.mq.enqueue(name, {"total": 12.0})
    client.ids.create(name, "sequence")
    client.transact([nekoq.step.kv(then=[nekoq.txn.put(name, "a")])])
    with client.lock(name):
        client.kv.get(name)
"""


def modules_loaded_by(program: str, *arguments: str) -> set[str]:
    """Run a program without `site`, whose hooks can load anything."""
    program = f"import sys\n{program}\nprint(*sys.modules)"
    command = [sys.executable, "-S", "-c", program, *arguments]
    return set(subprocess.check_output(command, text=True).split())


def test_first_calls_load_no_slow_module(nekoq_server: LocalSwitch, name: str) -> None:
    loaded = modules_loaded_by(FIRST_CALLS, nekoq_server.url, name)
    assert "nekoq._core.mq" in loaded
    assert not loaded & SLOW_MODULES


@pytest.mark.parametrize(
    ("program", "module"),
    [
        ("import nekoq; nekoq.aio.Client", "asyncio"),
        ("import nekoq; nekoq.testing.LocalSwitch", "nekoq.testing"),
        ("import nekoq; nekoq.__version__.split", "importlib.metadata"),
        ("import nekoq; nekoq.api.MqQueueGetOutput", "nekoq._generated_types"),
        ("import nekoq; assert 'Job' in dir(nekoq.api)", "nekoq._generated_types"),
        ("from nekoq import *; aio, testing, __version__", "asyncio"),
        ("from nekoq.api import *; Job, Duration, OPERATIONS", "nekoq._generated_types"),
    ],
)
def test_part_loads_when_it_is_used(program: str, module: str) -> None:
    assert module in modules_loaded_by(program)


@pytest.mark.parametrize("module", [nekoq, nekoq.api])
def test_unknown_name(module: Any) -> None:
    with pytest.raises(AttributeError, match="has no attribute 'Missing'"):
        _ = module.Missing


def test_annotations_name_the_types() -> None:
    client = nekoq.Client("127.0.0.1:1")
    with client:
        assert get_type_hints(client.mq.get_queue)["return"] is nekoq.api.Queue
        assert get_type_hints(client.jobs.run)["return"] is nekoq.api.Run
        assert get_type_hints(client.transact)["return"] is nekoq.api.Answer

    for module in (nekoq.step, nekoq.txn):
        for name in module.__all__:
            hint = get_type_hints(getattr(module, name))["return"]
            assert inspect.getmodule(hint) is inspect.getmodule(nekoq.api.Step)


def test_fields_that_are_checked_are_those_of_the_types() -> None:
    operations = nekoq.api.OPERATIONS
    for fields, typed_dict in [
        (GENERATOR_OPTIONS, nekoq.api.Options),
        (operations["mq-queue-set"].body_fields, nekoq.api.MqQueueChanges),
        (operations["mq-topic-set"].body_fields, nekoq.api.MqTopicChanges),
        (operations["scheduling-job-set"].body_fields, nekoq.api.SchedulingJobChanges),
    ]:
        assert set(fields) == typed_dict.__annotations__.keys()
