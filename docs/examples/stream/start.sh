#!/bin/sh
# Starts the backend and serves the page. `make example-stream` runs it in bin/stream, beside the nodes.
set -eu
python -c 'import socket; socket.create_server(("127.0.0.1", 8000))' 2>/dev/null ||
  { echo "port 8000 is in use: stop the program that has it, and try again" && exit 1; }
example=$(dirname "$0")
export STREAM_NODES="ws://127.0.0.1:8080/ws ws://127.0.0.1:8081/ws ws://127.0.0.1:8082/ws"

python "$example/backend.py" &
backend=$!
trap 'kill -KILL $backend 2>/dev/null' TERM # Ctrl-C ends the whole example, so it does not wait for a drain

cp "$example"/page/* "$example/../../../transport/js/kleeblatt.js" .
echo "open http://127.0.0.1:8000/"
python -m http.server 8000 --bind 127.0.0.1 &
wait $!
