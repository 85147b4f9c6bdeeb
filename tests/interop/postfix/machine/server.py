"""The mail server's file systems, network and daemons.

Clients, next hops and the name server live in this process's network namespace. The mail server has a second
one, so that both sides can listen on port 25.
"""

import os
import pathlib
import subprocess

from harness import process, wait

ON_SERVER = ("nsenter", "--net=/run/netns/server")

BOOT = """
hostname server
mount -t tmpfs -o mode=755 tmpfs /run
cp -a /etc /run/etc
mount --bind /run/etc /etc
for folder in /srv /var/spool/postfix /var/lib/postfix /var/lib/dovecot; do
    mount -t tmpfs -o mode=755 tmpfs $folder
done
chown postfix: /var/lib/postfix
rm -rf /etc/tls /etc/resolv.conf /etc/hosts /etc/aliases /etc/aliases.db
echo 'nameserver 192.0.2.1' >/etc/resolv.conf
echo '127.0.0.1 localhost server' >/etc/hosts
touch /etc/aliases

ip netns add server
ip -batch - <<END
link set lo up
link add outside type veth peer name eth0 netns server
address add 192.0.2.1/24 dev outside
address add 2001:db8::6/64 dev outside nodad
link set outside up
route add local 10.0.0.0/8 dev lo
route add local 198.51.100.0/24 dev lo
route add local 203.0.113.0/24 dev lo
END
ip -netns server -batch - <<END
link set lo up
address add 192.0.2.25/24 dev eth0
address add 192.0.2.26/24 dev eth0
address add 2001:db8::25/64 dev eth0 nodad
link set eth0 up
route add default via 192.0.2.1
END
"""


def boot():
    assert os.getpid() == 1, "this replaces /etc, so it runs only in the namespaces that test_sites.py makes"
    os.umask(0o022)
    process.run("sh", "-ec", BOOT)


def run(*command, **options):
    return process.run(*ON_SERVER, *command, **options).stdout


def start(command, socket):
    """Starts a daemon, and waits until it listens on `socket`. It ends with the PID namespace."""
    log = pathlib.Path(f"{pathlib.Path(command[0]).name}.log")
    with log.open("a") as output:
        child = subprocess.Popen([*ON_SERVER, *command], stdin=subprocess.DEVNULL, stdout=output, stderr=output)

    def is_listening():
        assert child.poll() is None, f"{command} has ended: {log.read_text()}"
        return socket in run("ss", "--listening", "--numeric", "--tcp", "--unix").split()

    wait.until(f"{command[0]} to listen on {socket}", is_listening)
