#!/bin/sh
# Installs, builds and serves the board. `make example-board` runs it in bin/board, beside the nodes.
set -eu
command -v npm >/dev/null || { echo "npm is not on PATH: install Node.js 22 or later" && exit 1; }
export NODES="ws://127.0.0.1:8080/ws ws://127.0.0.1:8081/ws ws://127.0.0.1:8082/ws" DEMO_LOGIN=1

echo "installing the packages"
curl -fsSO --noproxy '*' http://127.0.0.1:8080/kleeblatt.tgz
npm install --loglevel=error --no-audit --no-fund ./kleeblatt.tgz
python -m pip install -q --disable-pip-version-check -r requirements.txt
npm run --silent build -- --logLevel warn

python -m backend.database
echo "open http://127.0.0.1:8000/"
exec python -m uvicorn backend.app:app --port 8000 --no-access-log
