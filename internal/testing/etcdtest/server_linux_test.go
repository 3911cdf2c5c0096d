package etcdtest_test

import (
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/warmlog/warmlog/internal/testing/etcdtest"
)

// call sends a request to etcd's JSON gateway.
func call(t *testing.T, s *etcdtest.Server, method, body string) string {
	t.Helper()
	r, err := http.Post("http://"+s.Address+"/v3/kv/"+method, "application/json", strings.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	defer r.Body.Close()
	b, err := io.ReadAll(r.Body)
	if err != nil {
		t.Fatal(err)
	}
	return string(b)
}

func TestServerKeepsItsDataUntilItIsWiped(t *testing.T) {
	s := etcdtest.Start(t)
	const key, value = "a2V5", "dmFsdWU=" // base64
	call(t, s, "put", `{"key":"`+key+`","value":"`+value+`"}`)
	s.Restart()
	if got := call(t, s, "range", `{"key":"`+key+`"}`); !strings.Contains(got, value) {
		t.Errorf("after a restart: %s", got)
	}
	s.Stop()
	s.Wipe()
	s.Restart()
	if got := call(t, s, "range", `{"key":"`+key+`"}`); strings.Contains(got, value) {
		t.Errorf("with an empty disk: %s", got)
	}
}
