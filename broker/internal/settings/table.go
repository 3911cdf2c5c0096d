package settings

import (
	"encoding/json"
	"fmt"

	"github.com/warmlog/warmlog/broker/acl"
	"github.com/warmlog/warmlog/broker/internal/metadata"
	"github.com/warmlog/warmlog/broker/internal/userhook"
	"github.com/warmlog/warmlog/progress"
)

// table is a table of any type, with entries as JSON.
type table interface {
	entry(name string) entry
	// stamps returns the stamps, which are nil in a table of RocketMQ, and the version.
	stamps() (map[string]int64, progress.DataVersion)
	// update passes the present entries of some names to choose, and stores the results for which it returns true. at
	// is the time of the change in ms since 1970. update skips invalid values, and returns the last of their errors.
	update(names []string, at int64, choose func(name string, now entry) (entry, bool)) (changed bool, err error)
	// document returns a function that encodes the table as it is now.
	document() func(map[string]origin) []byte
	// parse decodes a document. merge takes over its newer entries, except those with an origin that admit rejects.
	parse(data []byte) (merge func(admit admitter) metadata.Merged, err error)
}

// admitter decides whether an entry of another broker may replace the present one.
type admitter func(name string, from origin, theirs func() entry, isNewer bool) bool

// typedTable is a table with values of the type V.
type typedTable[V any] struct {
	view        func() progress.Configs[V]
	edit        func(func(*progress.Configs[V]) bool)
	encodeValue func(value *V, name string) []byte
	decodeValue func(name string, text []byte) (V, error)
	snapshot    func() func(map[string]origin) []byte
	decodeTable func(data []byte) (progress.Configs[V], map[string]origin, error)
}

func (t *typedTable[V]) entry(name string) entry { return t.entryIn(t.view(), name) }

func (t *typedTable[V]) entryIn(c progress.Configs[V], name string) entry {
	e := entry{Stamp: metadata.StampOf(c, name)}
	if value, exists := c.Table[name]; exists {
		e.Value = t.encodeValue(&value, name)
	}
	return e
}

func (t *typedTable[V]) stamps() (map[string]int64, progress.DataVersion) {
	c := t.view()
	return c.Stamps, c.Version
}

func (t *typedTable[V]) update(
	names []string, at int64, choose func(string, entry) (entry, bool),
) (changed bool, err error) {
	t.edit(func(c *progress.Configs[V]) bool {
		last := c.Version.Timestamp
		for _, name := range names {
			e, chosen := choose(name, t.entryIn(*c, name))
			if !chosen {
				continue
			}
			var value *V
			if e.Value != nil {
				decoded, invalid := t.decodeValue(name, e.Value)
				if invalid != nil {
					err = invalid
					continue
				}
				value = &decoded
			}
			if !changed {
				c.Set(name, value) // copies the maps, once for all names
				c.Version.Timestamp, changed = max(last, at), true
			}
			put(c, name, value, e.Stamp)
		}
		return changed
	})
	return changed, err
}

// put changes the maps of a table in place. value is nil for an entry that does not exist.
func put[V any](c *progress.Configs[V], name string, value *V, stamp int64) {
	c.Stamps[name] = stamp
	if value != nil {
		c.Table[name] = *value
		return
	}
	delete(c.Table, name)
	if stamp == 0 {
		delete(c.Stamps, name)
	}
}

func (t *typedTable[V]) document() func(map[string]origin) []byte { return t.snapshot() }

func (t *typedTable[V]) parse(data []byte) (func(admitter) metadata.Merged, error) {
	theirs, origins, err := t.decodeTable(data)
	if theirs.Stamps == nil || theirs.Table == nil { // only a table with records has origins
		origins = nil
	}
	return func(admit admitter) (m metadata.Merged) {
		t.edit(func(own *progress.Configs[V]) bool {
			for name, from := range origins {
				stamp := metadata.StampOf(*own, name)
				if admit(name, from, func() entry { return t.entryIn(theirs, name) }, theirs.Stamps[name] > stamp) {
					continue
				}
				var kept *V
				if value, exists := own.Table[name]; exists {
					kept = &value
				}
				put(&theirs, name, kept, stamp)
			}
			m.Changed, m.Newer = own.Merge(theirs)
			return m.Changed
		})
		return m
	}, err
}

// originsMember is the member that documents have in addition to the files. Earlier releases ignore it.
type originsMember struct {
	Origins map[string]origin `json:"warmlogOrigins,omitempty"`
}

// withOrigins returns the unknown members of a table with the origins among them.
func withOrigins(rest progress.Members, origins map[string]origin) progress.Members {
	if len(origins) == 0 {
		return rest
	}
	all := map[string]json.RawMessage{}
	_ = json.Unmarshal(rest, &all)                   // fails only if there are none
	all["warmlogOrigins"], _ = json.Marshal(origins) // cannot fail: integers
	text, _ := json.Marshal(all)
	return text
}

func originsIn(rest progress.Members) (map[string]origin, error) {
	var member originsMember
	if rest == nil {
		return nil, nil
	}
	err := json.Unmarshal(rest, &member)
	return member.Origins, err
}

// tableOfOne returns the text of a file with one entry.
func tableOfOne(member, name string, value []byte) []byte {
	quoted, _ := json.Marshal(name) // cannot fail
	return fmt.Appendf(nil, `{"%s":{%s:%s}}`, member, quoted, value)
}

func topicTable(tables *metadata.Tables) *typedTable[progress.Topic] {
	return &typedTable[progress.Topic]{
		view:        func() progress.Configs[progress.Topic] { return tables.Snapshot().Topics.Configs },
		edit:        tables.EditTopics,
		encodeValue: (*progress.Topic).Encode,
		decodeValue: func(name string, text []byte) (progress.Topic, error) {
			one, err := progress.ParseTopics("record", tableOfOne("topicConfigTable", name, text))
			if err != nil {
				return progress.Topic{}, err
			}
			return one.Table[name], nil
		},
		snapshot: func() func(map[string]origin) []byte {
			all := tables.Snapshot().Topics
			return func(origins map[string]origin) []byte {
				all.Rest = withOrigins(all.Rest, origins)
				return all.Encode()
			}
		},
		decodeTable: func(data []byte) (progress.Configs[progress.Topic], map[string]origin, error) {
			all, err := progress.ParseTopics(metadata.TopicsTable, data)
			if err != nil {
				return progress.Configs[progress.Topic]{}, nil, err
			}
			origins, err := originsIn(all.Rest)
			return all.Configs, origins, err
		},
	}
}

func groupTable(tables *metadata.Tables) *typedTable[progress.Group] {
	return &typedTable[progress.Group]{
		view:        func() progress.Configs[progress.Group] { return tables.Snapshot().Groups.Configs },
		edit:        tables.EditGroups,
		encodeValue: (*progress.Group).Encode,
		decodeValue: func(name string, text []byte) (progress.Group, error) {
			one, err := progress.ParseGroups("record", tableOfOne("subscriptionGroupTable", name, text))
			if err != nil {
				return progress.Group{}, err
			}
			return one.Table[name], nil
		},
		snapshot: func() func(map[string]origin) []byte {
			all := tables.Snapshot().Groups
			return func(origins map[string]origin) []byte {
				all.Rest = withOrigins(all.Rest, origins)
				return all.Encode()
			}
		},
		decodeTable: func(data []byte) (progress.Configs[progress.Group], map[string]origin, error) {
			all, err := progress.ParseGroups(metadata.GroupsTable, data)
			if err != nil {
				return progress.Configs[progress.Group]{}, nil, err
			}
			origins, err := originsIn(all.Rest)
			return all.Configs, origins, err
		},
	}
}

// usersDocument is the result of [acl.Table.Export] with the origins, before the encryption.
type usersDocument struct {
	progress.Configs[acl.User]
	originsMember
}

func userTable(users *userhook.Parts[acl.User]) *typedTable[acl.User] {
	return &typedTable[acl.User]{
		view: users.Users,
		edit: users.Edit,
		encodeValue: func(u *acl.User, _ string) []byte {
			text, _ := json.Marshal(u) // cannot fail
			return text
		},
		decodeValue: func(_ string, text []byte) (u acl.User, err error) {
			err = json.Unmarshal(text, &u)
			return u, err
		},
		snapshot: func() func(map[string]origin) []byte {
			all := users.Users()
			return func(origins map[string]origin) []byte {
				text, _ := json.Marshal(usersDocument{all, originsMember{origins}}) // cannot fail
				return users.Cipher.Seal(nil, nil, text, nil)
			}
		},
		decodeTable: func(data []byte) (progress.Configs[acl.User], map[string]origin, error) {
			var d usersDocument
			text, err := users.Cipher.Open(nil, nil, data, nil)
			if err != nil {
				err = fmt.Errorf("decrypt users: all brokers need the same administrator and password: %w", err)
			} else {
				err = json.Unmarshal(text, &d)
			}
			return d.Configs, d.Origins, err
		},
	}
}
