"""The pytest plugin: one cluster per worker, started by the first test that needs it."""

import warnings
from collections.abc import Generator
from pathlib import Path

import pytest

from ._api import Klar
from ._process import ClusterOptions, KlarError, ServerProcess
from ._report import failure_report


class WorkerCluster:
    def __init__(self) -> None:
        self.server: ServerProcess | None = None
        # A failed test may not have closed its clients, which would write into the next test.
        self.had_failure = False

    def prepare(self, options: ClusterOptions) -> ServerProcess:
        """Resets before a test rather than after it, so that a failure in teardown can still be recorded."""
        if self.server and self.server.has_other_brokers:
            self.stop()
        if self.server and self.server.options == options and self.server.is_running() and not self.had_failure:
            try:
                self.server.reset()
                return self.server
            except KlarError as error:
                self.stop()
                warnings.warn(f"klar could not be reset and is replaced: {error}", stacklevel=1)
        self.stop()
        self.server = ServerProcess(options)
        return self.server

    def stop(self) -> None:
        if self.server:
            self.server.stop()
        self.server = None
        self.had_failure = False


CLUSTER = pytest.StashKey[WorkerCluster]()


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addini("klar_brokers", "Number of klar's brokers (default: as in the start file, or 3)")
    parser.addini("klar_start_file", "Start file that every test begins with, relative to the rootdir")
    parser.addini("klar_recordings", "Directory for the recordings of failed tests", default="klar-recordings")


def pytest_configure(config: pytest.Config) -> None:
    config.addinivalue_line("markers", "klar(brokers=None, start_file=None): options of this test's cluster")
    config.stash[CLUSTER] = WorkerCluster()


@pytest.hookimpl(trylast=True)
def pytest_sessionfinish(session: pytest.Session) -> None:
    session.config.stash[CLUSTER].stop()


def cluster_options(
    config: pytest.Config, *, brokers: int | None = None, start_file: str | Path | None = None
) -> ClusterOptions:
    if brokers is None and (setting := str(config.getini("klar_brokers"))):
        if not setting.isdecimal():
            raise pytest.UsageError(f"klar_brokers must be a number, not {setting!r}.")
        brokers = int(setting)
    start_file = start_file or config.getini("klar_start_file")
    return ClusterOptions(brokers, config.rootpath / start_file if start_file else None)


@pytest.fixture
def klar(request: pytest.FixtureRequest) -> Klar:
    """A Kafka-compatible cluster that is empty, or as its start file describes it."""
    marker = request.node.get_closest_marker("klar", pytest.mark.klar.mark)
    if marker.args or marker.kwargs.keys() - {"brokers", "start_file"}:
        raise pytest.UsageError("The marker klar takes only brokers=N and start_file=PATH.")
    cluster = request.config.stash[CLUSTER]
    server = cluster.prepare(cluster_options(request.config, **marker.kwargs))
    request.node.stash[CLUSTER] = cluster
    return Klar(server)


# As the outermost wrapper, this sees the outcome after xfail has been applied.
@pytest.hookimpl(wrapper=True, tryfirst=True)
def pytest_runtest_makereport(item: pytest.Item) -> Generator[None, pytest.TestReport, pytest.TestReport]:
    report = yield
    cluster = item.stash.get(CLUSTER, None)
    if report.failed and cluster and cluster.server and not cluster.had_failure:
        cluster.had_failure = True
        directory = item.config.rootpath / item.config.getini("klar_recordings")
        text = failure_report(cluster.server, item.name, directory)
        # A section of the traceback also gets into JUnit XML, but not every failure has a traceback.
        if add_section := getattr(report.longrepr, "addsection", None):
            add_section("klar", text)
        else:
            report.sections.append(("klar", text))
    return report
