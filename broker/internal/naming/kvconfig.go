package naming

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"unicode/utf8"

	"github.com/warmlog/warmlog/internal/base/fsutil"
	"github.com/warmlog/warmlog/internal/base/textfile"
	"github.com/warmlog/warmlog/internal/files/layout"
)

// orderNamespace has the ordered topics as keys. A value such as "broker-a:8;broker-b:8" fixes the queues that
// producers choose from, so that a key keeps its queue while a broker is away. Source: NamesrvUtil, MQClientInstance.
const orderNamespace = "ORDER_TOPIC_CONFIG"

// Limits of the key-value pairs.
const (
	maxValue         = 32 << 10 // bytes; a value must fit into the header of an answer
	maxConfig        = 4 << 20  // bytes of all pairs, as JSON
	maxConfigFile    = 64 << 20 // bytes of a file that is read; RocketMQ has no limit for its own
	maxOrderedQueues = 1 << 16  // of one broker
)

// kvFile is the content of the file. Source: KVConfigSerializeWrapper.
type kvFile struct {
	Namespaces map[string]map[string]string `json:"configTable"`
}

// kvConfig has the key-value pairs. The zero value has none, and no file. A change is in the file before it is visible.
type kvConfig struct {
	current atomic.Pointer[kvFile] // its maps are replaced and never changed, so that routes do not wait for a save

	changing sync.Mutex // guards the following fields, and is held while the file is written
	path     string
	bytes    int // of the file
}

// open reads a file, which may be missing, and selects it for the following changes.
func (c *kvConfig) open(path string) error {
	var file kvFile
	text, err := textfile.Read(path, maxConfigFile)
	if err == nil {
		err = textfile.DecodeJSON(text, &file)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("read the configuration of the name service from %s: %w", path, err)
	}
	c.changing.Lock()
	defer c.changing.Unlock()
	c.path, c.bytes = path, len(text)
	c.current.Store(&file)
	return nil
}

func (c *kvConfig) namespaces() map[string]map[string]string {
	if file := c.current.Load(); file != nil {
		return file.Namespaces
	}
	return nil
}

// namespace returns the pairs of a namespace. The caller must not change them.
func (c *kvConfig) namespace(name string) map[string]string { return c.namespaces()[name] }

// set changes a pair, or deletes it if value is nil. After an error, nothing has changed.
func (c *kvConfig) set(namespace, key string, value *string) error {
	c.changing.Lock()
	defer c.changing.Unlock()
	if _, exists := c.namespace(namespace)[key]; !exists && value == nil {
		return nil
	}
	pairs := map[string]string{}
	maps.Copy(pairs, c.namespace(namespace))
	if value != nil {
		pairs[key] = *value
	} else {
		delete(pairs, key)
	}
	next := kvFile{map[string]map[string]string{}}
	maps.Copy(next.Namespaces, c.namespaces())
	next.Namespaces[namespace] = pairs
	if len(pairs) == 0 {
		delete(next.Namespaces, namespace)
	}
	text, _ := json.Marshal(next) // cannot fail
	if value != nil && len(text) > max(maxConfig, c.bytes) {
		return fmt.Errorf("the key-value pairs would have %d bytes, the limit is %d", len(text), maxConfig)
	}
	if err := c.save(text); err != nil {
		return err
	}
	c.bytes = len(text)
	c.current.Store(&next)
	return nil
}

func (c *kvConfig) save(text []byte) error {
	if c.path == "" {
		return nil
	}
	return replaceFile(c.path, text)
}

func replaceFile(path string, text []byte) error {
	if err := fsutil.MkdirAll(filepath.Dir(path), 0o750); err != nil {
		return err
	}
	return layout.Replace(path, func(f *os.File) error {
		_, err := f.Write(layout.AddChecksum(text))
		return err
	})
}

// checkPair returns an error for a pair that cannot be stored.
func checkPair(namespace, key, value string) error {
	for _, f := range []struct {
		name, text string
		min, max   int
	}{{"namespace", namespace, 1, maxName}, {"key", key, 1, maxName}, {"value", value, 0, maxValue}} {
		if len(f.text) < f.min || len(f.text) > f.max || !utf8.ValidString(f.text) {
			return fmt.Errorf("field %s must have %d to %d bytes of UTF-8", f.name, f.min, f.max)
		}
	}
	if namespace == orderNamespace && value != "" {
		return checkOrder(value)
	}
	return nil
}

// checkOrder returns an error for a value in orderNamespace with which producers could not send.
func checkOrder(value string) error {
	for part := range strings.SplitSeq(strings.TrimSuffix(value, ";"), ";") {
		name, count, _ := strings.Cut(part, ":")
		if n, err := strconv.Atoi(count); name == "" || err != nil || n < 0 || n > maxOrderedQueues {
			return fmt.Errorf("%.100q is not a broker with up to %d queues, as in broker-a:8;broker-b:8",
				part, maxOrderedQueues)
		}
	}
	return nil
}
