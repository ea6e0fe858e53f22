"""TLS and SASL from the directory that KLAR_TEST_LOGIN names (see ../../README.md). Without it, there is neither."""

import os
from pathlib import Path

DIRECTORY = os.environ.get("KLAR_TEST_LOGIN")


def for_librdkafka() -> dict[str, str]:
    if not DIRECTORY:
        return {}
    lines = Path(DIRECTORY, "librdkafka.properties").read_text().splitlines()
    return dict(line.split("=", 1) for line in lines if not line.startswith("#"))


def for_kafka_python() -> dict[str, str]:
    names = {
        "security.protocol": "security_protocol",
        "sasl.mechanism": "sasl_mechanism",
        "sasl.username": "sasl_plain_username",
        "sasl.password": "sasl_plain_password",
        "ssl.ca.location": "ssl_cafile",
        "ssl.certificate.location": "ssl_certfile",
        "ssl.key.location": "ssl_keyfile",
    }
    return {names[name]: value for name, value in for_librdkafka().items() if name in names}
