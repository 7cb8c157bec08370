"""Calls the validators of a Pydantic class one by one, in the way that Pydantic does."""

from __future__ import annotations

import inspect
from collections.abc import Callable
from functools import lru_cache, partial
from types import SimpleNamespace
from typing import Annotated, Any, get_type_hints

from .json_instances import copy_containers
from .json_models import decorated, model_fields

_ANNOTATED_VALIDATORS = ("BeforeValidator", "PlainValidator", "AfterValidator")

Wrapper = Callable[[Any, Any, Callable[[Any], object]], object]
"""Takes an instance, its input, and a function that stands in for the validation of that input."""


@lru_cache(maxsize=1024)
def exposed_fields(cls: type) -> list[str]:
    """Return the fields that the application's code can set during the validation of a class."""
    names = list(model_fields(cls) or getattr(cls, "__dataclass_fields__", {}))
    if instance_hooks(cls) or wrappers(cls):
        return names
    return [name for name in names if field_validators(cls, name)]


@lru_cache(maxsize=1024)
def instance_hooks(cls: type) -> list[Callable[[Any], object]]:
    """Return the code that runs when an instance has its fields, in order."""
    hooks: list[Callable[[Any], object]] = []
    if hasattr(cls, "__post_init__"):
        hooks.append(lambda instance: instance.__post_init__())
    if _has_post_init(cls):
        hooks.append(lambda instance: instance.model_post_init(None))

    validators = decorated(cls, "model_validators")
    return hooks + [partial(_call, one.func) for one in validators if one.info.mode == "after"]


def _has_post_init(cls: Any) -> bool:
    """Pydantic has a `model_post_init` of its own for private attributes."""
    if not getattr(cls, "__pydantic_post_init__", None):
        return False
    return not cls.model_post_init.__module__.startswith("pydantic.")


@lru_cache(maxsize=1024)
def wrappers(cls: type) -> list[Wrapper]:
    """Return the code that gets the input of the whole class."""
    validators = [one for one in decorated(cls, "model_validators") if one.info.mode != "after"]
    found: list[Wrapper] = [partial(_run_wrapper, validator) for validator in validators]
    return [*found, _run_init] if getattr(cls, "__pydantic_custom_init__", False) else found


def _run_wrapper(validator: Any, _: Any, data: Any, validate: Callable[[Any], object]) -> object:
    if validator.info.mode == "wrap":
        return _call(validator.func, data, validate)
    return validate(_call(validator.func, data))


def _run_init(instance: Any, data: Any, validate: Callable[[Any], object]) -> None:
    stand_in = SimpleNamespace(validate_python=lambda data, **_: validate(data))
    vars(instance)["__pydantic_validator__"] = stand_in  # `BaseModel.__init__` calls it
    instance.__init__(**data)


def field_validators(cls: type, name: str) -> list[Callable[[dict[str, Any]], object]]:
    """Return the validators of a field, as functions of all fields."""
    field = model_fields(cls).get(name)
    metadata = field.metadata if field else []
    functions = [one.func for one in metadata if type(one).__name__ in _ANNOTATED_VALIDATORS]

    for validator in decorated(cls, "field_validators"):
        if validator.info.mode != "wrap" and {name, "*"} & set(validator.info.fields):
            functions.append(validator.func)
    return [partial(_run_field_validator, function, name) for function in functions]


def _run_field_validator(function: Any, name: str, fields: dict[str, Any]) -> object:
    fields = copy_containers(fields)
    return _call(function, fields[name], data=fields, field_name=name)


def _call(function: Any, *arguments: Any, **details: Any) -> object:
    """Call a validator, with a ValidationInfo if it takes one."""
    parameters = inspect.signature(function).parameters.values()
    if sum(one.default is one.empty for one in parameters) <= len(arguments):
        return function(*arguments)

    info = SimpleNamespace(context=None, config={}, mode="json", **details)
    return function(*arguments, info)


@lru_cache(maxsize=1024)
def type_adapter(cls: type, name: str) -> Any:
    """Return what checks a field's type and constraints, and runs none of its validators."""
    from pydantic import TypeAdapter  # the application has loaded it

    field = model_fields(cls).get(name)
    if field is None:  # of a plain dataclass in a model
        return TypeAdapter(get_type_hints(cls)[name])

    constraints = [one for one in field.metadata if not hasattr(one, "func")]
    hint: Any = Annotated[(field.annotation, *constraints)] if constraints else field.annotation
    return TypeAdapter(hint)
