"""Usual calls of the Docker SDK for Python, on the manager at DOCKER_HOST. Argument: an image with busybox."""

import sys
import time

import docker
from docker import types

image = sys.argv[1]
client = docker.from_env(version="auto")
started = int(time.time())


def equal(found, wanted):
    assert found == wanted, f"{found!r} instead of {wanted!r}"


def until(look, wanted):
    end = time.monotonic() + 60
    while look() != wanted and time.monotonic() < end:
        time.sleep(0.2)
    equal(look(), wanted)


def refused(status, call):
    try:
        call()
    except docker.errors.APIError as error:
        return equal(error.status_code, status)
    raise AssertionError(f"no status {status}")


[node] = client.nodes.list(filters={"role": "manager"})
equal(node.id, client.info()["Swarm"]["NodeID"])
node.update({**node.attrs["Spec"], "Labels": {"zone": "a"}})

swarm = client.swarm
token = swarm.attrs["JoinTokens"]["Worker"]
swarm.update(rotate_worker_token=True, snapshot_interval=5000)
swarm.reload()
assert swarm.attrs["JoinTokens"]["Worker"] != token
equal(swarm.attrs["Spec"]["Raft"]["SnapshotInterval"], 5000)

ipam = types.IPAMConfig(pool_configs=[types.IPAMPool(subnet="10.77.0.0/24")])
network = client.networks.create("py", driver="overlay", attachable=True, ipam=ipam)
equal(network.attrs["IPAM"]["Config"][0]["Subnet"], "10.77.0.0/24")
secret = client.secrets.create(name="py", data=b"secret\n")
refused(409, lambda: client.secrets.create(name="py", data=b"again"))
config = client.configs.create(name="py", data=b"{{.Service.Name}}\n", templating={"name": "golang"})

service = client.services.create(
    image,
    ["sh", "-c", "cat /run/secrets/py /py; exec httpd -f -h /etc"],
    name="py",
    mode=types.ServiceMode("replicated", 2),
    networks=["py"],
    constraints=["node.labels.zone==a"],
    secrets=[types.SecretReference(secret.id, "py")],
    configs=[types.ConfigReference(config.id, "py", "/py")],
    endpoint_spec=types.EndpointSpec(ports={8081: 80}),
    resources=types.Resources(mem_limit=64 << 20),
    restart_policy=types.RestartPolicy("any"),
    update_config=types.UpdateConfig(parallelism=2),
    stop_grace_period=1,
)


def running():
    tasks = service.tasks()
    equal([task["Status"] for task in tasks if task["Status"]["State"] in ("failed", "rejected")], [])
    return {task["ID"] for task in tasks if task["Status"]["State"] == "running"}


until(lambda: len(running()), 2)
until(lambda: sorted(service.logs(stdout=True)), [b"py\n", b"py\n", b"secret\n", b"secret\n"])
equal(list(service.logs(stdout=True, tail=1)), [b"py\n", b"py\n"])
containers = client.containers.list(filters={"label": "com.docker.swarm.service.name=py"})
equal([one.exec_run("cat /py").output for one in containers], [b"py\n", b"py\n"])
equal(client.containers.run(image, "wget -qO- http://py/passwd", network="py", remove=True)[:4], b"root")
network.reload()
assert {one.id for one in containers} <= set(network.attrs["Containers"])

before = running()
service.reload()
service.scale(3)
until(lambda: len(running()), 3)
assert before < running(), "scaling replaced a task"
refused(500, lambda: service.scale(1))  # The version is outdated.
for value in range(5):
    service.reload()
    service.update(env=[f"A={value}"])
until(lambda: client.services.get("py").attrs.get("UpdateStatus", {}).get("State"), "completed")
equal(running() & before, set())

refused(400, secret.remove)
service.remove()
refused(404, service.reload)
secret.remove()
config.remove()
events = client.events(since=started, until=int(time.time()) + 1, filters={"type": "secret"}, decode=True)
equal([event["Action"] for event in events], ["create", "remove"])
