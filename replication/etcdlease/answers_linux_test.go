package etcdlease

import (
	"context"
	"errors"
	"math"
	"slices"
	"testing"
	"time"

	"github.com/warmlog/warmlog/internal/testing/etcdtest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/replication"
	clientv3 "go.etcd.io/etcd/client/v3"
)

var errLost = errors.New("the connection broke")

// faultyKV lets commit decide what happens to a transaction.
type faultyKV struct {
	clientv3.KV
	commit func(clientv3.Txn) (*clientv3.TxnResponse, error)
}

type faultyTxn struct {
	clientv3.Txn
	kv *faultyKV
}

func (k *faultyKV) Txn(ctx context.Context) clientv3.Txn {
	return &faultyTxn{k.KV.Txn(context.WithoutCancel(ctx)), k}
}

func (t *faultyTxn) If(c ...clientv3.Cmp) clientv3.Txn      { t.Txn.If(c...); return t }
func (t *faultyTxn) Then(o ...clientv3.Op) clientv3.Txn     { t.Txn.Then(o...); return t }
func (t *faultyTxn) Else(o ...clientv3.Op) clientv3.Txn     { t.Txn.Else(o...); return t }
func (t *faultyTxn) Commit() (*clientv3.TxnResponse, error) { return t.kv.commit(t.Txn) }

var a, b = replication.Member{ID: "1", Name: "a"}, replication.Member{ID: "2", Name: "b"}

func open(t *testing.T) (*Lease, *faultyKV) {
	t.Helper()
	l, err := Open(Options{Endpoints: []string{etcdtest.Start(t).Address}, Cluster: "test", TTL: time.Minute})
	must(t, err)
	t.Cleanup(func() { l.Close() })
	kv := &faultyKV{l.client.KV, clientv3.Txn.Commit}
	l.client.KV = kv
	return l, kv
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// loseFirstAnswer lets the next transaction take effect without an answer.
func (k *faultyKV) loseFirstAnswer() {
	k.commit = func(txn clientv3.Txn) (*clientv3.TxnResponse, error) {
		k.commit = clientv3.Txn.Commit
		_, err := txn.Commit()
		return nil, errors.Join(errLost, err)
	}
}

func lead(t *testing.T, l *Lease) replication.Term {
	t.Helper()
	c, err := l.Watch(context.Background(), 0)
	must(t, err)
	term, err := l.Acquire(context.Background(), replication.Candidate{Member: a, Revision: c.Revision, Replace: true})
	must(t, err)
	return term
}

func TestCandidateWithTheLastEpochIsRefused(t *testing.T) {
	t.Parallel()
	l, _ := open(t)
	c, err := l.Watch(context.Background(), 0)
	must(t, err)
	for _, epoch := range []int64{maxEpoch, math.MaxInt64} {
		if _, err := l.Acquire(context.Background(), replication.Candidate{Member: a, Epoch: epoch, Revision: c.Revision, Replace: true}); err == nil {
			t.Errorf("an epoch follows %d", epoch)
		}
	}
}

func TestLostAnswersDoNotHideSuccess(t *testing.T) {
	t.Parallel()
	l, kv := open(t)
	kv.loseFirstAnswer()
	term := lead(t, l)
	if term.Epoch != 1 {
		t.Errorf("the first epoch is %d", term.Epoch)
	}
	term, err := l.Renew(context.Background(), term)
	must(t, err)
	kv.loseFirstAnswer()
	must(t, l.SetInSync(context.Background(), term, []replication.Member{a, b}))
	c, err := l.Watch(context.Background(), 0)
	must(t, err)
	if c.Epoch != 1 || c.Leader == nil || *c.Leader != a || !slices.Equal(c.InSync, []replication.Member{a, b}) {
		t.Errorf("the state is %+v", c)
	}
}

// A node that was removed from the set must not return to it by a request that was made before.
func TestDelayedRequestDoesNotUndoALaterOne(t *testing.T) {
	t.Parallel()
	l, kv := open(t)
	term := lead(t, l)
	var delayed clientv3.Txn
	ctx, cancel := context.WithCancel(context.Background())
	kv.commit = func(txn clientv3.Txn) (*clientv3.TxnResponse, error) {
		delayed = txn
		cancel()
		return nil, errLost
	}
	if err := l.SetInSync(ctx, term, []replication.Member{a, b}); !errors.Is(err, errLost) {
		t.Fatal(err)
	}
	kv.commit = clientv3.Txn.Commit
	must(t, l.SetInSync(context.Background(), term, []replication.Member{a}))
	_, err := delayed.Commit()
	must(t, err)
	c, err := l.Watch(context.Background(), 0)
	must(t, err)
	if !slices.Equal(c.InSync, []replication.Member{a}) {
		t.Errorf("the set is %v", c.InSync)
	}
}

// slowLease delays the answers of etcd.
type slowLease struct {
	clientv3.Lease
	asked time.Time // the last request
}

func (s *slowLease) Grant(ctx context.Context, ttl int64) (*clientv3.LeaseGrantResponse, error) {
	s.asked = time.Now()
	defer time.Sleep(2 * retryPause)
	return s.Lease.Grant(ctx, ttl)
}

func (s *slowLease) KeepAliveOnce(ctx context.Context, id clientv3.LeaseID) (*clientv3.LeaseKeepAliveResponse, error) {
	s.asked = time.Now()
	defer time.Sleep(2 * retryPause)
	return s.Lease.KeepAliveOnce(ctx, id)
}

func TestTermBeginsWithTheRequestNotWithTheAnswer(t *testing.T) {
	t.Parallel()
	l, _ := open(t)
	length := l.ttl - l.ttl/20
	slow := &slowLease{Lease: l.client.Lease}
	l.client.Lease = slow
	term := lead(t, l)
	if late := term.Until.Sub(slow.asked.Add(length)); late > 0 {
		t.Errorf("a new term ends %v late", late)
	}
	term, err := l.Renew(context.Background(), term)
	must(t, err)
	if late := term.Until.Sub(slow.asked.Add(length)); late > 0 {
		t.Errorf("a renewed term ends %v late", late)
	}
}

// uselessWatcher returns a watch that reports nothing.
type uselessWatcher struct {
	clientv3.Watcher
	watch chan clientv3.WatchResponse
}

func (w *uselessWatcher) Watch(context.Context, string, ...clientv3.OpOption) clientv3.WatchChan {
	return w.watch
}

// countingKV counts reads.
type countingKV struct {
	clientv3.KV
	gets int
}

func (k *countingKV) Get(ctx context.Context, key string, o ...clientv3.OpOption) (*clientv3.GetResponse, error) {
	k.gets++
	return k.KV.Get(ctx, key, o...)
}

func TestWatchSeesChangesByFewReadsIfEtcdReportsNone(t *testing.T) {
	for name, closed := range map[string]bool{"silent": false, "closed": true} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			l, _ := open(t)
			kv, watch := &countingKV{KV: l.client.KV}, make(chan clientv3.WatchResponse)
			if closed {
				close(watch)
			}
			l.client.KV, l.client.Watcher = kv, &uselessWatcher{l.client.Watcher, watch}
			term := lead(t, l)
			c, err := l.Watch(context.Background(), 0)
			must(t, err)
			began := time.Now()
			kv.gets = 0
			ctx, cancel := context.WithTimeout(context.Background(), 5*retryPause)
			defer cancel()
			if _, err = l.Watch(ctx, c.Revision); !errors.Is(err, context.DeadlineExceeded) {
				t.Fatal(err)
			}
			if limit := int(time.Since(began)/retryPause) + 2; kv.gets > limit { // one after the end of ctx
				t.Errorf("%d reads, want %d at most", kv.gets, limit)
			}
			time.AfterFunc(retryPause, func() { _ = l.Release(t.Context(), term) })
			l.ttl = minTTL // half of it is the interval of reads
			waitfor.Call(t, "the release", func(ctx context.Context) (err error) {
				for c.Leader != nil && err == nil {
					c, err = l.Watch(ctx, c.Revision)
				}
				return err
			})
		})
	}
}

func TestTimeoutKeepsTheReasonOfEarlierAttempts(t *testing.T) {
	t.Parallel()
	c, err := newClient(&Options{Endpoints: []string{"127.0.0.1:1"}, TTL: minTTL})
	must(t, err)
	c.limit = 3 * retryPause
	defer c.Close()
	attempts := 0
	err = c.do(t.Context(), func(ctx context.Context) error {
		if attempts++; attempts == 1 {
			return errLost
		}
		<-ctx.Done()
		return ctx.Err()
	})
	if !errors.Is(err, errLost) || !errors.Is(err, context.DeadlineExceeded) {
		t.Error(err)
	}
}
