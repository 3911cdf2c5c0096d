package naming

import (
	"bytes"
	"compress/zlib"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"strconv"
	"strings"
	"time"

	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/internal/base/fastjson"
	"github.com/warmlog/warmlog/internal/files/tables"
)

// ErrRegistration is returned for a registration that cannot be decoded.
var ErrRegistration = errors.New("bad registration")

// Limits of a registration. RocketMQ's frames have up to 16 MiB.
const (
	maxBody   = 16 << 20 // bytes after decompression
	maxTopics = 200_000
	maxName   = 255 // bytes of each name and address
)

// fieldAllTopics is Registration.AllTopics. RocketMQ lacks it, like the member of the body for Registration.Deleted.
const fieldAllTopics = "warmlogAllTopics"

// command returns the request REGISTER_BROKER.
func (r *Registration) command() *remoting.Command {
	c := &remoting.Command{Code: remoting.RegisterBroker, Language: remoting.Java, Version: remoting.Version}
	c.Fields.Set("brokerName", r.Name)
	c.Fields.Set("brokerAddr", r.Address)
	c.Fields.Set("clusterName", r.Cluster)
	c.Fields.Set("haServerAddr", r.HA)
	c.Fields.Set("brokerId", strconv.FormatInt(r.ID, 10))
	if r.ActingMaster {
		c.Fields.Set("enableActingMaster", "true")
	}
	if r.AllTopics {
		c.Fields.Set(fieldAllTopics, "true")
	}
	if r.Expiry > 0 {
		c.Fields.Set("heartbeatTimeoutMillis", strconv.FormatInt(r.Expiry.Milliseconds(), 10))
	}
	topics := tables.Topics{Configs: tables.Configs[tables.Topic]{Version: r.Version, Table: r.Topics}}
	w := fastjson.Writer{}
	w.Object(func() {
		w.Name("filterServerList")
		w.Array(func() {})
		w.Name("topicConfigSerializeWrapper")
		w.B = append(w.B, topics.Encode()...)
		if len(r.Deleted) > 0 {
			w.Name("warmlogDeletedTopics")
			writeList(&w, r.Deleted)
		}
	})
	c.Body = w.B
	c.Fields.Set("compressed", "false")
	c.Fields.Set("bodyCrc32", checksum(c.Body))
	return c
}

// checksum returns the CRC of a body as UtilAll.crc32 computes it.
func checksum(body []byte) string {
	return strconv.FormatUint(uint64(crc32.ChecksumIEEE(body)&0x7fffffff), 10)
}

// decodeRegistration decodes the request REGISTER_BROKER.
func decodeRegistration(c *remoting.Command) (*Registration, error) {
	r := &Registration{}
	r.Name, _ = c.Fields.Get("brokerName")
	r.Address, _ = c.Fields.Get("brokerAddr")
	r.Cluster, _ = c.Fields.Get("clusterName")
	r.HA, _ = c.Fields.Get("haServerAddr")
	acting, _ := c.Fields.Get("enableActingMaster")
	all, _ := c.Fields.Get(fieldAllTopics)
	r.ActingMaster, r.AllTopics = acting == "true", all == "true"
	id, _ := c.Fields.Get("brokerId")
	var err error
	if r.ID, err = strconv.ParseInt(id, 10, 64); err != nil || r.ID < 0 || r.Name == "" || r.Address == "" {
		return nil, fmt.Errorf("%w: broker %q, id %q, address %q", ErrRegistration, r.Name, id, r.Address)
	}
	for _, name := range []string{r.Name, r.Address, r.Cluster, r.HA} {
		if len(name) > maxName {
			return nil, fmt.Errorf("%w: a name has %d bytes, the maximum is %d", ErrRegistration, len(name), maxName)
		}
	}
	if ms, ok := c.Fields.Get("heartbeatTimeoutMillis"); ok {
		n, err := strconv.ParseInt(ms, 10, 32)
		if err != nil {
			return nil, fmt.Errorf("%w: heartbeat timeout %q", ErrRegistration, ms)
		}
		r.Expiry = time.Duration(n) * time.Millisecond
	}
	if sum, _ := c.Fields.Get("bodyCrc32"); sum != "" && sum != "0" {
		if actual := checksum(c.Body); actual != sum {
			return nil, fmt.Errorf("%w: the body has the checksum %s, not %s", ErrRegistration, actual, sum)
		}
	}
	if len(c.Body) == 0 {
		return r, nil
	}
	var topics *tables.Topics
	if compressed, _ := c.Fields.Get("compressed"); compressed == "true" {
		topics, err = decodeCompressed(c.Body, maxBody)
	} else {
		topics, r.Deleted, err = decodeJSON(c.Body)
	}
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrRegistration, err)
	}
	for name := range topics.Table {
		if len(name) > maxName {
			return nil, fmt.Errorf("%w: the name of a topic has %d bytes, the maximum is %d", ErrRegistration, len(name), maxName)
		}
	}
	r.Version, r.Topics = topics.Version, topics.Table
	return r, nil
}

// tooManyTopics is the error for a registration with more than maxTopics. They are counted before they are decoded.
func tooManyTopics(topics int) error {
	return fmt.Errorf("%d topics, the maximum is %d", topics, maxTopics)
}

// decodeJSON decodes the topics of a body in JSON, and the names of deleted ones.
func decodeJSON(body []byte) (topics *tables.Topics, deleted []string, err error) {
	if n := bytes.Count(body, []byte{'{'}); n > 2*maxTopics { // a topic is an object with another one
		return nil, nil, tooManyTopics(n / 2)
	}
	text, err := fastjson.Standard(nil, body)
	if err != nil {
		return nil, nil, err
	}
	var all struct {
		Topics  json.RawMessage `json:"topicConfigSerializeWrapper"`
		Deleted json.RawMessage `json:"warmlogDeletedTopics"`
	}
	if err := json.Unmarshal(text, &all); err != nil {
		return nil, nil, err
	}
	if n := bytes.Count(all.Deleted, []byte{','}); n >= maxTopics {
		return nil, nil, tooManyTopics(n + 1)
	}
	if all.Deleted != nil {
		if err := json.Unmarshal(all.Deleted, &deleted); err != nil {
			return nil, nil, err
		}
	}
	topics, err = tables.ParseTopics("registration", all.Topics)
	return topics, deleted, err
}

// decodeCompressed decodes the topics of a compressed body: the version, the number of topics, and each topic as text.
// Each text follows its length. Source: RegisterBrokerBody.
//
//	name readQueues writeQueues perm filterType {attributes}      4.9: without attributes
func decodeCompressed(body []byte, limit int64) (*tables.Topics, error) {
	z, err := zlib.NewReader(bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	all, err := io.ReadAll(io.LimitReader(z, limit+1))
	if err != nil {
		return nil, err
	}
	if int64(len(all)) > limit {
		return nil, fmt.Errorf("the body has more than %d bytes after decompression", limit)
	}
	next := func() (s []byte, err error) {
		if len(all) < 4 {
			return nil, io.ErrUnexpectedEOF
		}
		n := int64(binary.BigEndian.Uint32(all))
		if all = all[4:]; n > int64(len(all)) {
			return nil, io.ErrUnexpectedEOF
		}
		s, all = all[:n], all[n:]
		return s, nil
	}
	version, err := next()
	if err != nil {
		return nil, err
	}
	topics := &tables.Topics{}
	topics.Table = map[string]tables.Topic{}
	if err := json.Unmarshal(version, &topics.Version); err != nil {
		return nil, err
	}
	if len(all) < 4 {
		return nil, io.ErrUnexpectedEOF
	}
	count := binary.BigEndian.Uint32(all)
	if all = all[4:]; count > maxTopics {
		return nil, tooManyTopics(int(count))
	}
	for range count {
		line, err := next()
		if err != nil {
			return nil, err
		}
		part := strings.SplitN(string(line), " ", 6)
		if len(part) < 5 {
			return nil, fmt.Errorf("a topic has %d parts instead of 5 or 6", len(part))
		}
		var topic tables.Topic
		for i, dst := range []*int32{&topic.ReadQueues, &topic.WriteQueues, &topic.Perm} {
			n, err := strconv.ParseInt(part[i+1], 10, 32)
			if err != nil {
				return nil, err
			}
			*dst = int32(n)
		}
		topic.FilterType = part[4]
		if len(part) == 6 && part[5] != "" {
			if err := json.Unmarshal([]byte(part[5]), &topic.Attributes); err != nil {
				return nil, err
			}
		}
		topics.Table[strings.Clone(part[0])] = topic // the routes keep the name, and the line may be long
	}
	return topics, nil
}
