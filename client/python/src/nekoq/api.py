"""The types and operations of the REST API, for `Client.call`.

The operation "mq-take" takes an `MqTakeInput` and returns an `MqTakeOutput`.
The types load when one is first used, because they take as long as the rest of the SDK.
"""

from typing import TYPE_CHECKING

from ._generated import OPERATIONS as OPERATIONS
from ._generated import Duration as Duration
from ._generated import OperationInfo as OperationInfo

if TYPE_CHECKING:
    from ._generated_types import *  # noqa: F403
else:

    def __getattr__(name: str) -> object:
        # Tools such as `inspect` look for special names in every module, which must load nothing.
        if name == "__all__" or not name.startswith("_"):
            _load_types()
        if name not in globals():
            raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
        return globals()[name]

    def __dir__() -> list[str]:
        _load_types()
        return list(globals())

    def _load_types() -> None:
        from . import _generated_types

        types = {name: one for name, one in vars(_generated_types).items() if name[0] != "_"}
        globals().update(types, __all__=[*types, "OPERATIONS", "OperationInfo"])
