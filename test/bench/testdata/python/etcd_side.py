"""python-etcd3, the gRPC client of etcd, with default options. Usage: etcd_side.py client"""

import os

import etcd3

import load


def main() -> None:
    host, port = os.environ["BENCH_ETCD"].split(":")
    client = etcd3.client(host, port)

    def list_keys() -> None:
        load.expect("keys", len(list(client.get_prefix(load.PREFIX))), load.KEYS)

    def last_revision() -> int:
        return int(max(metadata.mod_revision for _, metadata in client.get_prefix(load.PREFIX)))

    load.serve(
        {
            "put": load.in_threads(lambda: client.put(load.next_key(), load.VALUE)),
            "list": load.in_threads(list_keys),
            "revision": load.once(last_revision),
            "version": lambda _: {"version": f"python-etcd3 {etcd3.__version__}"},
        }
    )


if __name__ == "__main__":
    main()
