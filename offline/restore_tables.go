package offline

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"slices"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/files/archived"
	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/internal/files/positions"
	"github.com/warmlog/warmlog/internal/files/tables"
)

// readTables returns the files of the directory config by their names. Topics and groups stay as they are, because
// their stamps are times and do not depend on a log. An unusable table must not keep the user from the messages, so it
// is only listed as lacking.
func (r *Restored) readTables(ctx context.Context, c *archived.Client, root *archived.Root) (map[string][]byte, error) {
	files, err := c.Config(ctx, root)
	if errors.Is(err, warmlog.ErrCorrupt) {
		r.Lacks = append(r.Lacks, "the tables of topics, groups and offsets: "+err.Error())
		return nil, nil
	}
	for _, name := range slices.Sorted(maps.Keys(files)) {
		var unusable error
		switch name {
		case "topics.json":
			_, unusable = tables.ParseTopics(name, files[name])
		case "subscriptionGroup.json":
			_, unusable = tables.ParseGroups(name, files[name])
		case "consumerOffset.json":
			files[name], unusable = r.fitOffsets(name, files[name], root)
		}
		if unusable != nil {
			delete(files, name)
			r.Lacks = append(r.Lacks, "the table "+unusable.Error())
		}
	}
	return files, err
}

// fitOffsets returns a table of offsets for the restored log. It keeps only the offsets: with the epochs and physical
// offsets of the lost log, a node would take them back as it does after a fail-over.
func (r *Restored) fitOffsets(name string, text []byte, root *archived.Root) ([]byte, error) {
	saved, err := tables.ParseOffsets(name, text)
	if err != nil {
		return nil, err
	}
	table := tables.NewConsumers(saved)
	entries := map[positions.Key]positions.Entry{}
	for _, e := range table.Find(func(positions.Entry) bool { return true }) {
		entries[e.Key] = e
	}
	lacks := map[string]bool{}
	for key, queues := range saved.Table {
		topic, group := key.Names()
		for id, offset := range queues {
			e := entries[positions.Key{Topic: topic, Group: group, Queue: id}]
			switch q := root.Queues[archived.Name{Topic: topic, ID: id}]; {
			case e.Generation > root.End: // the queue was deleted after its archived messages
				queues[id] = q.Next
			case offset > q.Next:
				queues[id] = q.Next
				lacks[fmt.Sprintf("messages of topic %q that group %q has consumed", topic, group)] = true
			}
			if e.Results > root.End {
				lacks[fmt.Sprintf("any results of the last commits of group %q; reset it to repeat them", group)] = true
			}
			r.Offsets++
		}
	}
	r.Lacks = append(r.Lacks, slices.Sorted(maps.Keys(lacks))...)
	saved.Rest = nil
	return tables.NewConsumers(saved).Offsets().Encode(), nil // or it would pass for a file of RocketMQ
}

func writeTables(paths layout.Store, files map[string][]byte) error {
	for _, name := range slices.Sorted(maps.Keys(files)) {
		file := tables.NewFile(filepath.Join(paths.Config(), name), tables.Origin{})
		if err := file.Save(files[name]); err != nil {
			return err
		}
	}
	return nil
}
