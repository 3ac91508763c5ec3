"""Takes traces as OTLP over HTTP on a port of this machine, reads them with OpenTelemetry's own classes, and prints a
line of JSON for each span."""

import json
from http.server import BaseHTTPRequestHandler, HTTPServer

from opentelemetry.proto.collector.trace.v1.trace_service_pb2 import ExportTraceServiceRequest


def attributes(of):
    return {it.key: getattr(it.value, it.value.WhichOneof("value")) for it in of.attributes}


class Collector(BaseHTTPRequestHandler):
    def do_POST(self):
        assert (self.path, self.headers["Content-Type"]) == ("/v1/traces", "application/x-protobuf")
        request = ExportTraceServiceRequest.FromString(self.rfile.read(int(self.headers["Content-Length"])))
        for sender in request.resource_spans:
            for span in (span for scope in sender.scope_spans for span in scope.spans):
                told = {
                    "name": span.name,
                    "trace": span.trace_id.hex(),
                    "span": span.span_id.hex(),
                    "parent": span.parent_span_id.hex(),
                    "start_ms": span.start_time_unix_nano // 1_000_000,
                    "end_ms": span.end_time_unix_nano // 1_000_000,
                }
                print(json.dumps(told | attributes(sender.resource) | attributes(span)), flush=True)
        self.send_response_only(200)
        self.end_headers()


server = HTTPServer(("127.0.0.1", 0), Collector)
print(json.dumps({"endpoint": f"http://127.0.0.1:{server.server_port}"}), flush=True)
server.serve_forever()
