"""The master.cfg of both Buildbot masters. ROLE selects the one with the change hook, or the one that builds."""

import os
from typing import Any

from buildbot.plugins import schedulers, steps, util, worker

shared_dir = os.environ["SHARED_DIR"]

BuildmasterConfig: dict[str, Any] = {
    "buildbotNetUsageData": None,
    "multiMaster": True,
    "db": {"db_url": f"sqlite:///{shared_dir}/state.sqlite"},
    "mq": {"type": "wamp", "router_url": os.environ["ROUTER_URL"], "realm": "buildbot"},
    "buildbotURL": "http://127.0.0.1:8010/",
    "protocols": {"null": {}},
    "collapseRequests": False,  # each push gets a build of its own
}

if os.environ["ROLE"] == "hook":
    BuildmasterConfig["www"] = {"port": "tcp:8010:interface=127.0.0.1", "change_hook_dialects": {"base": True}}
else:
    record_revision = steps.ShellCommand(
        command=["sh", "-c", 'echo "$0" >>"$1"', util.Property("revision"), f"{shared_dir}/built"], logEnviron=False
    )
    BuildmasterConfig["workers"] = [worker.LocalWorker("local")]
    BuildmasterConfig["schedulers"] = [schedulers.AnyBranchScheduler(name="pushes", builderNames=["record"])]
    BuildmasterConfig["builders"] = [
        util.BuilderConfig(name="record", workernames=["local"], factory=util.BuildFactory([record_revision]))
    ]
