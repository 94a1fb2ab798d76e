#!/bin/sh
# Turns new mount and PID namespaces into a machine with the Debian package, until the process is killed.
# The arguments are an empty directory, the binary and cmd/release. Changes to system directories stay in memory.
set -eu
[ $$ = 1 ]
mount -t tmpfs tmpfs "$1"
for dir in /etc /usr/bin /var/lib /var/log; do
	mkdir -p "$1/upper$dir" "$1/work$dir"
	mount -t overlay overlay -o "lowerdir=$dir,upperdir=$1/upper$dir,workdir=$1/work$dir" "$dir"
done
mount -t tmpfs tmpfs /run
# /tmp is the host's, because the test's files are there. Commands look for nodes in TMPDIR, and must not find the host's.
export TMPDIR=/run/tmp
mkdir -m 1777 "$TMPDIR"
install "$2" /usr/bin/kleeblatt
install -D -m 644 "$3/default.yaml" /etc/kleeblatt/node.yaml
cp "$3/kleeblatt.service" /run/unit
sh "$3/deb/postinst" configure ""

# The machine has no systemd. This systemctl runs the unit's command in /, with its user and its directories.
cat >/usr/bin/systemctl <<'END'
#!/bin/sh
set -eu
[ "$*" != "enable kleeblatt" ] || exit 0
[ "$*" = "restart kleeblatt" ]
unit() { sed -n "s/^$1=//p" /run/unit; }
install -d -m 700 -o "$(unit User)" "/var/lib/$(unit StateDirectory)" "/run/$(unit RuntimeDirectory)"
umask "$(unit UMask)"
cd /
setpriv --reuid "$(unit User)" --regid "$(unit Group)" --clear-groups \
	env -i TMPDIR="$TMPDIR" RUNTIME_DIRECTORY="/run/$(unit RuntimeDirectory)" $(unit ExecStart) >/proc/1/fd/1 2>&1 &
until kleeblatt status >/dev/null 2>&1; do
	kill -0 $!
	sleep 0.5
done
END
chmod +x /usr/bin/systemctl
echo "the machine is up"
exec sleep 900
