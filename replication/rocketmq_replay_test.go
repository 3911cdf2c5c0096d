package replication_test

import (
	"bytes"
	"encoding/binary"
	"io"
	"math/rand/v2"
	"net"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/internal/testing/fixtures"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/replication"
)

// frame is a head and a body of RocketMQ's protocol.
type frame struct {
	off  int64
	body []byte
}

// readFrame reads the next frame.
func readFrame(t testing.TB, r io.Reader) frame {
	t.Helper()
	head := make([]byte, 12)
	_, err := io.ReadFull(r, head)
	must(t, err)
	f := frame{int64(binary.BigEndian.Uint64(head)), make([]byte, binary.BigEndian.Uint32(head[8:]))}
	_, err = io.ReadFull(r, f.body)
	must(t, err)
	return f
}

// framesOf reads the frames of a recorded stream.
func framesOf(t testing.TB, path string) (all []frame) {
	t.Helper()
	b, err := os.ReadFile(path)
	must(t, err)
	for r := bytes.NewReader(b); r.Len() > 0; {
		all = append(all, readFrame(t, r))
	}
	return all
}

// report sends the report of a slave.
func report(t testing.TB, conn net.Conn, at int64) {
	t.Helper()
	_, err := conn.Write(binary.BigEndian.AppendUint64(nil, uint64(at)))
	must(t, err)
}

// readReport reads the report of a slave.
func readReport(t testing.TB, conn net.Conn) int64 {
	t.Helper()
	b := make([]byte, 8)
	_, err := io.ReadFull(conn, b)
	must(t, err)
	return int64(binary.BigEndian.Uint64(b))
}

// accept returns the next connection.
func accept(t testing.TB, l net.Listener) net.Conn {
	t.Helper()
	var conn net.Conn
	var err error
	waitfor.Return(t, "a connection", func() { conn, err = l.Accept() })
	must(t, err)
	must(t, conn.SetDeadline(time.Now().Add(waitfor.Limit)))
	t.Cleanup(func() { conn.Close() })
	return conn
}

// dial connects to a master.
func dial(t testing.TB, m *end) net.Conn {
	t.Helper()
	conn, err := networkOf(t).Dial(t.Context(), m.node.Address().String())
	must(t, err)
	must(t, conn.SetDeadline(time.Now().Add(waitfor.Limit)))
	t.Cleanup(func() { conn.Close() })
	return conn
}

// listen returns a listener for a simulated master.
func listen(t testing.TB) net.Listener {
	t.Helper()
	l, err := networkOf(t).Listen("127.0.0.1:0")
	must(t, err)
	t.Cleanup(func() { l.Close() })
	return l
}

// play writes a stream in pieces of random length.
func play(t testing.TB, conn net.Conn, b []byte) {
	t.Helper()
	for len(b) > 0 {
		n := min(len(b), 1+rand.N(1<<rand.N(17)))
		_, err := conn.Write(b[:n])
		must(t, err)
		b = b[n:]
	}
}

// A slave that receives the recorded stream of a RocketMQ master gets the same log as the RocketMQ slave, and requests
// the same offset when it reconnects.
func TestReplayedMaster(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name, stream string
		links        []string
	}{{"first", "5.3.3-ha", []string{""}}, {"live", "5.3.3-ha-live", []string{"1-", "2-"}}} {
		t.Run(c.name, func(t *testing.T) {
			dir := fixtures.Unpack(t, c.stream)
			l := listen(t)
			slave := start(t, t.TempDir(), replication.Options{Name: "slave", Protocol: replication.RocketMQ, Master: replication.At(l.Addr().String())})
			begin, to := int64(0), int64(0)
			for _, link := range c.links {
				reports, err := os.ReadFile(filepath.Join(dir, link+"slave-to-master.bin"))
				must(t, err)
				last := int64(binary.BigEndian.Uint64(reports[len(reports)-8:]))
				conn := accept(t, l)
				if at, want := readReport(t, conn), int64(binary.BigEndian.Uint64(reports)); at != want {
					t.Fatalf("the slave requests the log from %d on, the RocketMQ slave from %d on", at, want)
				} else if at > 0 {
					showLog(t, accept(t, l), filepath.Join(dir, "master"), at)
				}
				stream, n := []byte(nil), 0
				for _, f := range framesOf(t, filepath.Join(dir, link+"master-to-slave.bin")) {
					if to == 0 {
						begin = f.off
					}
					if f.off < last { // then the RocketMQ slave was stopped
						stream, to = appendFrame(stream, f), f.off+int64(len(f.body))
						n++
					}
				}
				play(t, conn, stream)
				waitfor.AtLeast(t, "the report of the slave", to, func() int64 { return readReport(t, conn) })
				t.Logf("%d frames, log [%d, %d)", n, begin, to)
				must(t, conn.Close())
			}
			slave.stop()
			sameLog(t, filepath.Join(dir, "slave"), slave.dir, begin, to)
		})
	}
}

// showLog answers a slave that compares the end of its log with the master's.
func showLog(t testing.TB, conn net.Conn, dir string, to int64) {
	t.Helper()
	at := readReport(t, conn)
	_, err := conn.Write(appendFrame(nil, frame{at, logBytes(t, dir, at, to)}))
	must(t, err)
}

func appendFrame(b []byte, f frame) []byte {
	b = binary.BigEndian.AppendUint64(b, uint64(f.off))
	b = binary.BigEndian.AppendUint32(b, uint32(len(f.body)))
	return append(b, f.body...)
}

// A master whose log grows like that of the recorded RocketMQ master sends the same bytes.
func TestReplayedSlave(t *testing.T) {
	t.Parallel()
	dir := fixtures.Unpack(t, "5.3.3-ha-live")
	frames := framesOf(t, filepath.Join(dir, "1-master-to-slave.bin"))
	first := frames[0].off
	master := start(t, t.TempDir(), masterOptions(replication.Options{}))
	awaitReady(t, master)
	// Bypass the node, to append the recorded log at its physical offsets.
	must(t, master.store.SetRole(t.Context(), getmessage.Slave))
	must(t, parts.Of(master.store).AppendRaw(t.Context(), 0, logBytes(t, filepath.Join(dir, "master"), 0, first)))
	must(t, parts.Of(master.store).AppendRaw(t.Context(), first, frames[0].body))
	conn := dial(t, master)
	report(t, conn, 0)
	for i, f := range frames {
		if i > 0 && len(f.body) > 0 {
			must(t, parts.Of(master.store).AppendRaw(t.Context(), f.off, f.body))
		}
		if len(f.body) == 0 {
			continue // a heartbeat, whose time is not reproducible
		}
		got := readFrame(t, conn)
		if got.off != f.off || !bytes.Equal(got.body, f.body) {
			t.Fatalf("frame %d has %d bytes at %d; the RocketMQ master sent %d bytes at %d", i, len(got.body), got.off, len(f.body), f.off)
		}
		report(t, conn, f.off+int64(len(f.body)))
	}
}

// A slave that is new or reconnects gets the same log as from the recorded RocketMQ master. Only the sizes of the
// bodies are different: here they end with a complete record.
func TestReplayedCatchUp(t *testing.T) {
	t.Parallel()
	for name, link := range map[string]string{"5.3.3-ha": "", "5.3.3-ha-live": "2-"} {
		t.Run(name, func(t *testing.T) {
			dir := fixtures.Unpack(t, name)
			reports, err := os.ReadFile(filepath.Join(dir, link+"slave-to-master.bin"))
			must(t, err)
			var want []byte
			frames := framesOf(t, filepath.Join(dir, link+"master-to-slave.bin"))
			for _, f := range frames {
				want = append(want, f.body...)
			}
			next := frames[0].off
			to := next + int64(len(want))
			master := start(t, t.TempDir(), masterOptions(replication.Options{}))
			awaitReady(t, master)
			must(t, master.store.SetRole(t.Context(), getmessage.Slave)) // bypasses the node, as above
			must(t, parts.Of(master.store).AppendRaw(t.Context(), 0, logBytes(t, filepath.Join(dir, "master"), 0, to)))
			conn := dial(t, master)
			_, err = conn.Write(reports[:8])
			must(t, err)
			for next < to {
				f := readFrame(t, conn)
				if len(f.body) == 0 {
					continue
				}
				if n := int64(len(f.body)); f.off != next || n > 256<<10 || f.off%segmentSize+n > segmentSize {
					t.Fatalf("%d bytes at %d, want them at %d", n, f.off, next)
				}
				if !bytes.HasPrefix(want, f.body) {
					t.Fatalf("different bytes than from the RocketMQ master after %d", next)
				}
				want, next = want[len(f.body):], next+int64(len(f.body))
			}
			report(t, conn, to)
		})
	}
}
