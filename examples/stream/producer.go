package main

import (
	"bufio"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"strings"
	"time"
)

const (
	// retryFor is how long the producer repeats an event. The nodes remember its id for longer.
	retryFor = 5 * time.Minute
	// maxBatch is the number of events in a request, and of the lines that are read ahead.
	maxBatch = 256
)

// produce sends each line of the input as an event, and prints its number once it is stored. The id of an event is the
// name of the input and that number. So neither a retry nor a restart of the producer stores an event twice.
//
// Each request waits for the disks of two nodes. The lines that arrive meanwhile share the next one.
func produce(name string, nodes []string) error {
	if len(nodes) == 0 {
		return errors.New("-produce needs the addresses of the nodes as arguments")
	}
	input, lines := bufio.NewScanner(os.Stdin), make(chan string, maxBatch)
	go func() {
		defer close(lines)
		for input.Scan() {
			lines <- input.Text()
		}
	}()
	to, next := servers{nodes: nodes}, 1
	for line := range lines {
		batch, size := []string{line}, len(line)
		for len(lines) > 0 && len(batch) < maxBatch && size < maxRequest/2 {
			line = <-lines
			batch, size = append(batch, line), size+len(line)
		}
		path := fmt.Sprintf("/batches?name=%s&first=%d", url.QueryEscape(name), next)
		if err := to.post(path, strings.Join(batch, "\n")); err != nil {
			return fmt.Errorf("lines %d to %d: %w", next, next+len(batch)-1, err)
		}
		for range batch {
			fmt.Println(next)
			next++
		}
	}
	return input.Err()
}

// servers has the addresses of the nodes.
type servers struct {
	nodes []string
	at    int // the node that has accepted the last request
}

// post sends a request to any node. If that one is dead or cut off, it tries the others in turn.
func (s *servers) post(path, body string) error {
	client := http.Client{Timeout: 10 * time.Second}
	for began := time.Now(); ; s.at = (s.at + 1) % len(s.nodes) {
		answer, err := client.Post("http://"+s.nodes[s.at]+path, "text/plain", strings.NewReader(body))
		if err == nil {
			_ = answer.Body.Close()
			if answer.StatusCode == http.StatusOK {
				return nil
			}
			err = errors.New(answer.Status)
		}
		if time.Since(began) > retryFor || answer != nil && answer.StatusCode == http.StatusBadRequest {
			return err
		}
		time.Sleep(50 * time.Millisecond)
	}
}
