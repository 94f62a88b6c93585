#!/usr/bin/env python3
"""Checks that the traces of a real kube-apiserver contain Synod's spans.

Both export to a receiver in this process, which decodes OTLP with OpenTelemetry's own Python package.
kube-apiserver and openssl must be in the path, and the packages grpcio and opentelemetry-proto must be installed.
"""

import argparse
import importlib
import json
import os
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Self

from rig.apiserver import MAPS, ApiServer, config_map, wait_for
from rig.cluster import Synod, default_arguments, require, run_script

NAME, VALUE = "traced-name", "traced-value"
VOTERS = ["voter m1", "voter m2", "voter m3"]


@dataclass(frozen=True)
class Span:
    service: str
    name: str
    trace: bytes
    id: bytes
    parent: bytes
    start_ns: int
    end_ns: int
    # The whole decoded span.
    text: str


class Receiver:
    """Receives OTLP over gRPC on loopback; leaving the `with` block stops it."""

    def __init__(self) -> None:
        # They are imported late, so that --help works without them.
        grpc = importlib.import_module("grpc")
        self.messages = importlib.import_module("opentelemetry.proto.collector.trace.v1.trace_service_pb2")
        services = importlib.import_module("opentelemetry.proto.collector.trace.v1.trace_service_pb2_grpc")
        self.spans: list[Span] = []
        self.server = grpc.server(ThreadPoolExecutor(2))
        services.add_TraceServiceServicer_to_server(self, self.server)
        self.address = f"127.0.0.1:{self.server.add_insecure_port('127.0.0.1:0')}"

    def __enter__(self) -> Self:
        self.server.start()
        return self

    def __exit__(self, *_: object) -> None:
        self.server.stop(None)

    def Export(self, request: Any, _: object) -> Any:
        for source in request.resource_spans:
            service = {item.key: item.value.string_value for item in source.resource.attributes}["service.name"]
            for span in (span for scope in source.scope_spans for span in scope.spans):
                ids = span.trace_id, span.span_id, span.parent_span_id
                times = span.start_time_unix_nano, span.end_time_unix_nano
                self.spans.append(Span(service, span.name, *ids, *times, str(span)))
        return self.messages.ExportTraceServiceResponse()

    def children(self, parent: Span) -> list[Span]:
        found = [span for span in list(self.spans) if (span.trace, span.parent) == (parent.trace, parent.id)]
        return sorted(found, key=lambda span: span.start_ns)

    def descendants(self, parent: Span) -> list[Span]:
        return [span for child in self.children(parent) for span in (child, *self.descendants(child))]

    def find(self, verb: str, method: str, voters: list[str]) -> tuple[Span, Span] | None:
        """Returns the span of an HTTP request for ConfigMaps, and Synod's span below it that has these voters."""
        for request in list(self.spans):
            if request.service == "apiserver" and request.name.startswith(verb) and MAPS in request.text:
                for call in self.descendants(request):
                    names = sorted(span.name for span in self.children(call) if span.name.startswith("voter "))
                    if (call.service, call.name, names) == ("synod", method, voters):
                        return request, call
        return None

    def show(self, span: Span, depth: int = 0) -> None:
        print(f"{span.service:10} {(span.end_ns - span.start_ns) / 1e6:7.2f} ms  {'  ' * depth}{span.name}")
        for child in self.children(span):
            self.show(child, depth + 1)


def check(receiver: Receiver, server: ApiServer) -> None:
    wait_for("the API server is ready", server.is_ready)
    server.call("POST", MAPS, config_map(NAME, VALUE))
    server.call("GET", f"{MAPS}/{NAME}")
    for verb, method, voters in ("POST", "etcdserverpb.KV/Txn", VOTERS), ("GET", "etcdserverpb.KV/Range", []):

        def find(verb: str = verb, method: str = method, voters: list[str] = voters) -> tuple[Span, Span] | None:
            return receiver.find(verb, method, voters)

        request, call = wait_for(f"the trace of the {verb} has Synod's {method}", find)
        receiver.show(request)
        is_inside = request.start_ns <= call.start_ns <= call.end_ns <= request.end_ns
        require(is_inside, "Synod's span lies outside the request")

    for span in list(receiver.spans):
        has_data = any(word in span.text for word in (NAME, VALUE, "/registry"))
        require(span.service != "synod" or not has_data, f"a span has a key or a value: {span.text}")


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--synod", required=True, type=os.path.abspath, help="the binary")
    arguments = default_arguments(parser.parse_args().synod)
    with Receiver() as receiver:
        arguments.set.append(f"trace.otlp_endpoint=http://{receiver.address}")
        with Synod(arguments) as store:
            configuration = Path(store.folder, "tracing.json")
            configuration.write_text(json.dumps({
                "apiVersion": "apiserver.config.k8s.io/v1", "kind": "TracingConfiguration",
                "endpoint": receiver.address, "samplingRatePerMillion": 1_000_000,
            }))
            with ApiServer(store, [f"--tracing-config-file={configuration}"]) as server:
                check(receiver, server)
    print("The API server's traces contain Synod's spans.")
    return 0


if __name__ == "__main__":
    run_script(main)
