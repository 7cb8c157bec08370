"""The shortcuts for plain values give the same results and errors as the general code."""

import copy
import enum
import json
from collections.abc import Callable
from random import Random
from typing import Any

import pytest
from test_json_properties import Types

from nekoq._core import json_decoding, json_types
from nekoq._core.json_decoding import parse_json
from nekoq._core.json_encoding import format_json
from nekoq._core.json_values import plain_form


class Level(enum.IntEnum):
    HIGH = 1


class Text(str):
    pass


class Ratio(float):
    pass


class GeneralList(list[Any]):
    """Only a real list or dict takes the shortcut."""


class GeneralDict(dict[Any, Any]):
    pass


FLOATS = [0.5, -0.5, 12.0, -0.0, -1e-300, 5e-324, 2.0**52 - 0.5, 2.0**53, 2.0**54, 1e300]
SCALARS = [*FLOATS, None, True, 0, 10**30, "", "1.0,", 'é"\n', "\ud800", Level.HIGH, Text("a")]
OTHERS = [float("nan"), float("inf"), float("-inf"), Ratio(2), b"a", (1.0,), object(), 10**5000]
KEYS = ["a", "b", "c", "d", "e", "1", "true", 1, 2.0, None, Text("f"), (1,)]


def random_value(random: Random, depth: int) -> Any:
    size = range(random.randrange(4))
    match random.randrange(4) if depth else 0:
        case 1:
            return [random_value(random, depth - 1) for _ in size]
        case 2 | 3:
            keys = KEYS if random.random() < 0.2 else KEYS[:5]
            return {random.choice(keys): random_value(random, depth - 1) for _ in size}
    return random.choice(OTHERS if random.random() < 0.05 else SCALARS)


def general(value: Any) -> Any:
    if type(value) is list:
        return GeneralList(map(general, value))
    if type(value) is dict:
        return GeneralDict({key: general(item) for key, item in value.items()})
    return value


def outcome(function: Callable[..., object], *arguments: object) -> str:
    try:
        return repr(function(*arguments))
    except (TypeError, ValueError) as error:
        return f"{type(error).__name__}: {error}"


@pytest.mark.parametrize("substitute", [None, lambda _: "?"])
def test_encoding(substitute: Any) -> None:
    random = Random(1)
    for _ in range(3000):
        value = random_value(random, depth=4)
        expected = outcome(format_json, general(value), substitute)
        assert outcome(format_json, value, substitute) == expected


def test_plain_value_is_not_copied_and_no_value_is_changed() -> None:
    value: Any = {"plain": [{"a": 0.5}], "other": [{"a": 1.0}, b"a"]}
    before = repr(value)
    assert plain_form(value)["plain"] is value["plain"]
    assert format_json(value) == '{"plain":[{"a":0.5}],"other":[{"a":1},"YQ=="]}'
    assert repr(value) == before


def damage(random: Random, body: Any) -> Any:
    """Return the body with another JSON value in place of one of its parts."""
    if type(body) not in (list, dict) or not body or random.random() < 0.2:
        return random.choice([None, True, 1, 1.5, "a", [], {}, [1], {"a": 1}])

    key = random.choice(list(body) if type(body) is dict else range(len(body)))
    damaged = copy.copy(body)
    damaged[key] = damage(random, body[key])
    return damaged


@pytest.mark.filterwarnings("ignore:Pydantic serializer warnings")
def test_decoding(monkeypatch: pytest.MonkeyPatch) -> None:
    types = Types(seed=1, is_tricky=False)
    cases = []
    for _ in range(200):
        sample = types.any(depth=3)
        body = json.loads(format_json(sample.make()))
        bodies = [body, *(damage(types.random, body) for _ in range(4))]
        cases += [(json.dumps(one).encode(), sample.hint) for one in bodies]
    results = [outcome(parse_json, *case) for case in cases]

    monkeypatch.setattr(json_types.Shape, "kept", property(lambda _: frozenset()))
    monkeypatch.setattr(json_decoding, "reads_text", lambda _: False)
    for case, result in zip(cases, results, strict=True):
        assert outcome(parse_json, *case) == result, case
