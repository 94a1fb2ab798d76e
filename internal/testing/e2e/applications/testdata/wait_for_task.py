"""usage: wait_for_task.py SITE_FILE AGENT SECONDS

Starts a task that takes SECONDS, and fails unless one wait() returns its success.
"""

import sys

from ocs.ocs_client import OCSClient

site_file, agent, seconds = sys.argv[1:]
task = OCSClient(agent, args=["--site-file", site_file]).delay_task

task.start(delay=float(seconds))
reply = task.wait()

if not reply.session["success"]:
    sys.exit(f"the task has not succeeded: {reply}")
