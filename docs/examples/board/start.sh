#!/bin/sh
# Installs, builds and serves the board. `make example-board` runs it in bin/board, beside the nodes.
set -eu
command -v npm >/dev/null || { echo "npm is not on PATH: install Node.js 22 or later" && exit 1; }
python -c 'import socket; socket.create_server(("127.0.0.1", 8000))' 2>/dev/null ||
  { echo "port 8000 is in use: stop the program that has it, and try again" && exit 1; }
export NODES="ws://127.0.0.1:8080/ws ws://127.0.0.1:8081/ws ws://127.0.0.1:8082/ws" DEMO_LOGIN=1

echo "installing the packages"
curl -fsSO --noproxy '*' http://127.0.0.1:8080/kleeblatt.tgz
npm install --loglevel=error --no-audit --no-fund ./kleeblatt.tgz
python -m pip install -q --disable-pip-version-check -r requirements.txt
npm run --silent build -- --logLevel warn

python -m backend.database
echo "open http://127.0.0.1:8000/"
python -m uvicorn backend.app:app --port 8000 --no-access-log &
trap 'kill -KILL $! 2>/dev/null' TERM # Ctrl-C ends the whole example, so it does not wait for a drain
wait $!
