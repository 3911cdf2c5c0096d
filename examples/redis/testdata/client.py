"""Uses each command through redis-py. The argument is the port of a server on the loopback interface."""
import sys

import redis


def same(got, want):
    assert got == want, f"{got!r}, want {want!r}"


r = redis.Redis(host="127.0.0.1", port=int(sys.argv[1]), client_name="test")
key, fields = b"k\xff", {b"f\x00": b"\r\n"}
same(r.ping(), True)
same(r.xgroup_create(key, "g", mkstream=True), True)
a, b = r.pipeline(transaction=False).xadd(key, fields).xadd(key, fields, maxlen=1000).execute()
same(r.xlen(key), 2)
same(r.xrange(key, count=1), [(a, fields)])
same(r.xread({key: a}), [[key, [(b, fields)]]])
same(r.xread({key: "$"}, block=1), [])
same(r.xreadgroup("g", "ann", {key: ">"}, block=0), [[key, [(a, fields), (b, fields)]]])
same(r.xack(key, "g", a), 1)
same(r.xautoclaim(key, "g", "bob", 0, "0")[:2], [b"0-0", [(b, fields)]])
same(r.xpending(key, "g")["consumers"], [{"name": b"bob", "pending": 1}])
same(r.xpending_range(key, "g", "-", "+", 9)[0]["times_delivered"], 2)
same(r.xclaim(key, "g", "ann", 0, [b]), [(b, fields)])
same(r.xgroup_delconsumer(key, "g", "bob"), 0)
same(r.xinfo_consumers(key, "g")[0]["pending"], 1)
same(r.xinfo_groups(key)[0]["last-delivered-id"], b)
same(r.xinfo_stream(key)["first-entry"], (a, fields))
same(r.xtrim(key, 1, approximate=False), 1)
same(r.xgroup_destroy(key, "g"), True)
same(r.delete(key), 1)
