package main

import (
	"encoding/json"
	"fmt"

	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/internal/node/purge"
)

// trim has a running broker carry out a request.
func (c *client) trim(request purge.Request) (*purge.Result, error) {
	body, err := json.Marshal(request)
	if err != nil {
		return nil, err
	}
	var answer *remoting.Command
	if request.DryRun {
		answer, err = c.ask(newRequest(purge.RequestCode, body))
	} else {
		answer, err = c.change(newRequest(purge.RequestCode, body), "--dry-run shows what is left")
	}
	if isRefusal(err, remoting.NotSupported) {
		return nil, fmt.Errorf("the server at %s cannot trim: it is a name service, RocketMQ, or too old", c.address)
	}
	if err != nil {
		return nil, err
	}
	var result purge.Result
	if err := json.Unmarshal(answer.Body, &result); err != nil {
		return nil, c.malformed(err)
	}
	return &result, nil
}
