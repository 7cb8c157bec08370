"""Unknown options."""

import inspect
from typing import Any

import pytest

import nekoq
from nekoq import api, step, txn
from nekoq._core.encoding import encode_request


def test_every_method_rejects_an_unknown_option_before_it_sends_anything() -> None:
    # No server is needed: a request that was sent would end with UnavailableError.
    with nekoq.Client("http://127.0.0.1:1", timeout=1) as client:
        services = [client.ids, client.kv, client.config, client.mq, client.discovery, client.jobs]
        functions: list[Any] = [nekoq.Client, nekoq.aio.Client]
        for owner in [client, client.lock("a"), *services]:
            names = [name for name in dir(type(owner)) if not name.startswith("_")]
            functions += [getattr(owner, n) for n in names if callable(getattr(type(owner), n))]
        functions += [getattr(module, name) for module in (step, txn) for name in module.__all__]
        assert len(functions) > 50

        for function in functions:
            required = [
                "a"
                for p in inspect.signature(function).parameters.values()
                if p.default is p.empty and p.kind in (p.POSITIONAL_ONLY, p.POSITIONAL_OR_KEYWORD)
            ]
            with pytest.raises((TypeError, nekoq.InvalidArgumentError), match="if_revison"):
                function(*required, if_revison=0)


def test_every_operation_rejects_an_unknown_field() -> None:
    for operation, info in api.OPERATIONS.items():
        with pytest.raises((ValueError, nekoq.InvalidArgumentError), match="if_revison"):
            encode_request(operation, {**dict.fromkeys(info.path_params, "a"), "if_revison": 0})


def test_seek_always_says_whether_it_skips() -> None:
    seek = {"queue": "work", "topic": "orders"}
    assert b'"skip":false' in encode_request("mq-seek", seek).body
    assert b'"skip":true' in encode_request("mq-seek", {**seek, "skip": True}).body
