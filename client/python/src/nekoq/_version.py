"""The version of the installed package."""

from importlib import metadata

try:
    __version__ = metadata.version("nekoq")
except metadata.PackageNotFoundError:  # imported from a checkout
    __version__ = "0.7.0"
