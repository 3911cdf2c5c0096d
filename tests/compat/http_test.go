package compat

import (
	"go/ast"
	"go/constant"
	"io"
	"maps"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/internal/testing/brokertest"
	"github.com/warmlog/warmlog/internal/testing/storetest"
)

// answer is the answer of a broker to an HTTP request.
type answer struct {
	status          int
	mediaType, body string
}

// request sends a request without a body. A route is a method, a space and a path.
func (s serving) request(route string) answer {
	s.t.Helper()
	method, path, _ := strings.Cut(route, " ")
	r, err := http.NewRequest(method, "http://"+s.HTTP+path+"?seconds=1", nil) // profiles take 30 s by default
	storetest.Must(s.t, err)
	client := http.Client{Transport: &http.Transport{DisableKeepAlives: true}, Timeout: processTimeout}
	response, err := client.Do(r)
	storetest.Must(s.t, err)
	body, err := io.ReadAll(response.Body)
	storetest.Must(s.t, err)
	storetest.Must(s.t, response.Body.Close())
	mediaType, _, _ := strings.Cut(response.Header.Get("Content-Type"), ";")
	return answer{response.StatusCode, mediaType, string(body)}
}

// registeredRoutes returns the constant patterns that the tool passes to Handle or HandleFunc.
func registeredRoutes(m *module) (routes []string) {
	all := m.toolExpressions()
	for expression := range all {
		call, ok := expression.(*ast.CallExpr)
		if !ok || len(call.Args) != 2 {
			continue
		}
		method, ok := call.Fun.(*ast.SelectorExpr)
		if !ok || method.Sel.Name != "Handle" && method.Sel.Name != "HandleFunc" {
			continue
		}
		if pattern := all[call.Args[0]].Value; pattern != nil && pattern.Kind() == constant.String {
			route := strings.TrimSuffix(constant.StringVal(pattern), "{$}")
			if strings.HasPrefix(route, "/") {
				route = "GET " + route
			}
			routes = append(routes, route)
		}
	}
	return routes
}

// releasedRoutes returns the routes of all releases.
func releasedRoutes(t *testing.T) (routes []string) {
	for _, path := range baselines(t, "http.txt") {
		released, err := parseFacts(readText(t, path))
		storetest.Must(t, err)
		for subject := range released {
			if strings.Count(subject, " ") == 1 { // the others are JSON fields
				routes = append(routes, subject)
			}
		}
	}
	return routes
}

// The source only suggests routes for a new baseline. A route exists if the broker answers it.
func TestHTTPRoutesAreKept(t *testing.T) {
	t.Parallel()
	routes := releasedRoutes(t)
	if *record != "" {
		routes = append(routes, registeredRoutes(source(t))...)
	}
	slices.Sort(routes)
	structs := catalogOf(source(t))
	b := serve(t)
	current := facts{}
	for _, route := range slices.Compact(routes) {
		a := b.request(route)
		if a.status == http.StatusNotFound {
			continue
		}
		current.add(route, http.StatusText(a.status)+", "+a.mediaType)
		if a.mediaType == "application/json" {
			sample, err := shapeOfSample(a.body)
			storetest.Must(t, err)
			structs.describe(current, route, sample)
		}
	}
	guard(t, "http.txt", current.String(), compareFacts)
}

var (
	metricType   = regexp.MustCompile(`^# TYPE (\S+) (\S+)`)
	metricSample = regexp.MustCompile(`^\w+(\{.*\})? `)
	metricLabel  = regexp.MustCompile(`(\w+)="(?:[^"\\]|\\.)*"`)
)

// addMetrics adds the type and the label names of each metric in Prometheus' text format.
func addMetrics(to facts, role, exposition string) {
	var name, typeName string
	for line := range strings.Lines(exposition) {
		if parts := metricType.FindStringSubmatch(line); parts != nil {
			name, typeName = parts[1], parts[2]
		}
		sample := metricSample.FindStringSubmatch(line)
		if sample == nil || variesWithPlatform(name) {
			continue
		}
		labels := map[string]bool{}
		for _, label := range metricLabel.FindAllStringSubmatch(sample[1], -1) {
			labels[label[1]] = true
		}
		switch typeName {
		case "histogram":
			delete(labels, "le")
		case "summary":
			delete(labels, "quantile")
		}
		to.add(role+" "+name, typeName+" {"+strings.Join(slices.Sorted(maps.Keys(labels)), ", ")+"}")
	}
}

// variesWithPlatform reports whether a metric depends on the version of Go or on the operating system. One metric of
// the runtime and one of the process stand for the others.
func variesWithPlatform(name string) bool {
	if name == "go_goroutines" || name == "process_cpu_seconds_total" {
		return false
	}
	return strings.HasPrefix(name, "go_") || strings.HasPrefix(name, "process_")
}

// client sends RocketMQ's requests to a broker.
type client struct {
	t    *testing.T
	conn *remoting.Conn
}

// connect returns a client until the end of the test.
func (s serving) connect() client {
	s.t.Helper()
	return client{s.t, brokertest.Dial(s.t, s.Address)}
}

// call sends a request that must succeed.
func (c client) call(request *remoting.Command) {
	c.t.Helper()
	brokertest.Succeed(c.t, c.conn, request)
}

// awaitFirstSend repeats a send until the master has its slave.
func (c client) awaitFirstSend() {
	c.t.Helper()
	storetest.Await(c.t, "a message that the slave confirms", func() bool {
		return brokertest.Ask(c.t, c.conn, brokertest.Send("Orders", 0, "first")).Code == remoting.Success
	})
}

// Many metrics appear only with a slave, a producer, a consumer that lags, or a condition of the store.
func TestMetricsAreKept(t *testing.T) {
	t.Parallel()
	master := serve(t, "--in-sync", "1", "--slave-read=false", "--retention-bytes", "131072", "--keep-unread",
		"--deduplicate", "1ms")
	slave := serve(t, "--broker-id", "1", "--master-ha", master.HA)
	c := master.connect()
	c.awaitFirstSend()
	current := facts{}
	addMetrics(current, "slave", slave.request("GET /metrics").body)

	c.call(brokertest.Request(remoting.HeartBeat, `{"clientID":"c","consumerDataSet":[{"groupName":"billing",
		"subscriptionDataSet":[{"topic":"Orders","subString":"*"}]}]}`))
	c.call(brokertest.Pull("billing", "Orders", 0, 0, "maxMsgNums", 1, "sysFlag", 5))
	for range 5 { // each takes a segment, so that the log exceeds its limit with unread messages
		c.call(brokertest.Send("Orders", 0, strings.Repeat("x", 60000)))
	}
	storetest.Await(t, "a condition in /healthz", func() bool {
		return strings.Count(master.request("GET /healthz").body, "\n") > 1
	})
	addMetrics(current, "master", master.request("GET /metrics").body)
	if hasCommand(t, "restore") { // releases up to 0.5 have no archive
		archiving := serve(t, "--archive", t.TempDir())
		all := facts{}
		addMetrics(all, "master", archiving.request("GET /metrics").body)
		maps.DeleteFunc(all, func(subject string, _ []string) bool { return !strings.Contains(subject, "_archive_") })
		maps.Copy(current, all)
	}
	guard(t, "metrics.txt", current.String(), compareMetrics)
}

// compareMetrics is a comparison. A metric keeps its type and its labels. Those with RocketMQ's names may gain labels,
// because queries that were written for RocketMQ select by them.
func compareMetrics(old, current string) ([]string, error) {
	before, err := parseFacts(old)
	if err != nil {
		return nil, err
	}
	after, err := parseFacts(current)
	if err != nil {
		return nil, err
	}
	words := regexp.MustCompile(`\w+`)
	for subject, forms := range after {
		if !strings.Contains(subject, " rocketmq_") || len(before[subject]) != 1 {
			continue
		}
		for i, form := range forms {
			has := words.FindAllString(form, -1)
			lacks := func(word string) bool { return !slices.Contains(has, word) }
			if released := before[subject][0]; !slices.ContainsFunc(words.FindAllString(released, -1), lacks) {
				forms[i] = released
			}
		}
	}
	return compareFacts(old, after.String())
}

func TestOnlyRocketMQsMetricsMayGainLabels(t *testing.T) {
	const old = "m rocketmq_a: gauge {x}\nm rocketmq_b: gauge {x}\nm rocketmq_c: gauge {x}\nm warmlog_d: gauge {x}\n"
	breaks, err := compareMetrics(old,
		"m rocketmq_a: gauge {x, y}\nm rocketmq_b: gauge {y}\nm rocketmq_c: counter {x}\nm warmlog_d: gauge {x, y}\n")
	if err != nil || len(breaks) != 3 || strings.Contains(breaks[0], "rocketmq_a") {
		t.Error(breaks, err)
	}
}

func TestMetricsAreDescribedByTypeAndLabelNames(t *testing.T) {
	got := facts{}
	addMetrics(got, "master", `# HELP lag Messages {behind="x"} the end.
# TYPE lag gauge
lag{topic="a \"b\",c=\"d\"} ",group="g"} 4
# TYPE size histogram
size_bucket{topic="a",le="1"} 0
size_count{topic="a"} 0
# TYPE go_threads gauge
go_threads 9
# TYPE up_total counter
up_total 1
`)
	const want = "master lag: gauge {group, topic}\nmaster size: histogram {topic}\nmaster up_total: counter {}\n"
	if got.String() != want {
		t.Errorf("got\n%swant\n%s", got, want)
	}
}
