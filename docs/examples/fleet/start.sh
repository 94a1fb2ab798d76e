#!/bin/sh
# Starts the backend, the named devices and the page. `make example-fleet` runs it in bin/fleet, beside the nodes.
set -eu
python -c 'import socket; socket.create_server(("127.0.0.1", 8000))' 2>/dev/null ||
  { echo "port 8000 is in use: stop the program that has it, and try again" && exit 1; }
example=$(dirname "$0")
export FLEET_NODES="ws://127.0.0.1:8080/ws ws://127.0.0.1:8081/ws ws://127.0.0.1:8082/ws"

for replica in 1 2; do
  python "$example/backend.py" &
  echo "backend $replica: pid $!"
done

python "$example/configure.py" --firmware 1.1 "$@"
for device in "$@"; do
  python "$example/device.py" "$device" &
  echo "$device: pid $!"
done

mkdir -p page
cp "$example"/page/* "$example/../../../transport/js/kleeblatt.js" page/
echo "open http://127.0.0.1:8000/"
exec python -m http.server 8000 --bind 127.0.0.1 --directory page
