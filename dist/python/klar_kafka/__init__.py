"""A Kafka-compatible cluster for each test: ask pytest for the fixture `klar`."""

from ._api import InjectionRule, Klar, KlarRecord
from ._process import KlarError

__all__ = ["InjectionRule", "Klar", "KlarError", "KlarRecord"]
