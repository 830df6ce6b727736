"""Uses a KeeperMap table through chDB, in the current directory. Prints one result per line.

Usage: keeper_map.py PORT
"""

import sys
from pathlib import Path

from chdb.session import Session

TABLE = "create table stock (id UInt64, amount UInt64) engine = KeeperMap('/stock') primary key id"

node = f"<node><host>127.0.0.1</host><port>{sys.argv[1]}</port></node>"
prefix = "<keeper_map_path_prefix>/tables</keeper_map_path_prefix>"
Path("clickhouse.xml").write_text(f"<clickhouse><zookeeper>{node}</zookeeper>{prefix}</clickhouse>")
session = Session("database?config-file=clickhouse.xml")


def sql(statement):
    return " ".join(str(session.query(statement, "TSV")).split())


def requests():
    return int(sql("select sum(value) from system.events where event = 'ZooKeeperTransactions'"))


sql(TABLE)
sql("insert into stock select number, 1 from numbers(2000)")
before = requests()
print("scan", sql("select count(), sum(amount) from stock"))
print("requests", requests() - before)
# The second key is missing, so one read of the multiRead fails.
print("lookup", sql("select id from stock where id in (7, 5000)"))
sql("alter table stock update amount = 5 where id < 100")
sql("delete from stock where id >= 1300")
print("changed", sql("select count(), sum(amount) from stock"))
sql("drop table stock sync")
sql(TABLE)
print("recreated", sql("select count() from stock"))
session.close()
