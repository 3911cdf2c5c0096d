package main

import (
	"context"
	"fmt"
	"io"
	"log"
	"os"
	"os/signal"
	"slices"
	"strconv"
	"syscall"
	"time"
)

// replicaVariable in the environment makes this program a replica. Its arguments are then the name of a subject, a
// directory, its own index, and the addresses of all replicas.
const replicaVariable = "WARMLOG_PEERS_REPLICA"

// The lines that a replica prints while it leads.
const (
	lineAcknowledged = "acknowledged" // two replicas have a further record
	lineWhole        = "whole"        // all replicas keep up
)

const (
	appendPause = 2 * time.Millisecond
	appendLimit = 500 * time.Millisecond // after which a writer tries again
)

// A replica is one of three members of a cluster that elects its leader, with default options.
type replica interface {
	leads() bool
	// whole reports, at the leader, whether all replicas keep up.
	whole(ctx context.Context) bool
	// append returns when two replicas have the record.
	append(ctx context.Context, record []byte) error
	// stop does what the subject's server does at SIGTERM.
	stop() error
}

// replicaPlace is where a replica runs.
type replicaPlace struct {
	dir       string
	index     int
	addresses []string // at which the replicas elect their leader
}

// becomeReplica does not return if the environment asks for a replica.
func becomeReplica() {
	if os.Getenv(replicaVariable) == "" {
		return
	}
	go func() {
		_, _ = io.Copy(io.Discard, os.Stdin) // until the parent has ended
		os.Exit(1)
	}()
	if err := runReplica(os.Args[1:]); err != nil {
		log.Fatal(err)
	}
	os.Exit(0)
}

// runReplica appends whenever the replica leads, until SIGTERM.
func runReplica(args []string) error {
	ctx, cancel := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer cancel()
	if len(args) != 3+replicas {
		return fmt.Errorf("%s is set, but the arguments are %q", replicaVariable, args)
	}
	s := subjects[slices.IndexFunc(subjects, func(s subject) bool { return s.name == args[0] })]
	index, err := strconv.Atoi(args[2])
	if err != nil {
		return err
	}
	r, err := s.openReplica(ctx, replicaPlace{args[1], index, args[3:]})
	if err != nil {
		return err
	}
	record, whole := newRecords(1, tableSize)[0], false
	for ; ctx.Err() == nil; time.Sleep(appendPause) {
		if !r.leads() {
			continue
		}
		limited, cancel := context.WithTimeout(ctx, appendLimit)
		if r.append(limited, record) == nil {
			fmt.Println(lineAcknowledged)
		}
		if !whole && r.whole(limited) {
			whole = true
			fmt.Println(lineWhole)
		}
		cancel()
	}
	return r.stop()
}
