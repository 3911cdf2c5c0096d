package settings

import (
	"encoding/json"
	"fmt"

	"github.com/warmlog/warmlog/broker/acl"
	"github.com/warmlog/warmlog/broker/internal/metadata"
	"github.com/warmlog/warmlog/internal/files/tables"
	"github.com/warmlog/warmlog/internal/node/catalog"
)

// table is a table of any type, with entries as JSON.
type table interface {
	entry(name string) entry
	stamp(name string) int64
	revision() catalog.Revision
	// update passes the present entries of some names to choose, and stores the results for which it returns true. at
	// is the time of the change in ms since 1970. update skips invalid values, and returns the last of their errors.
	update(names []string, at int64, choose func(name string, now entry) (entry, bool)) (changed bool, err error)
	// document returns a function that encodes the table as it is now.
	document() func(extraMembers) []byte
	// parse decodes a document. merge takes over its newer entries, except those with an origin that admit rejects.
	parse(data []byte) (merge func(admit admitter) metadata.Merged, from sender, err error)
}

// sender describes the table of which a document was made.
type sender struct {
	lacksAges, hasAges bool // neither is set unless the table is that of the topics
}

// admitter decides whether an entry of another broker may replace the present one.
type admitter func(name string, from origin, theirs func() entry, isNewer bool) bool

// typedTable is a table with values of the type V.
type typedTable[V any] struct {
	get         func(name string) catalog.Entry[V]
	describe    func() catalog.Revision
	put         func(names []string, at int64, choose catalog.Chooser[V]) (changed bool)
	edit        func(func(*tables.Configs[V]) bool)
	encodeValue func(value *V, name string) []byte
	decodeValue func(name string, text []byte) (V, error)
	snapshot    func() func(extraMembers) []byte
	decodeTable func(data []byte) (tables.Configs[V], extraMembers, error)
}

func (t *typedTable[V]) entry(name string) entry { return t.encodeEntry(name, t.get(name)) }

func (t *typedTable[V]) entryIn(c tables.Configs[V], name string) entry {
	return t.encodeEntry(name, catalog.EntryOf(c, name))
}

func (t *typedTable[V]) encodeEntry(name string, typed catalog.Entry[V]) entry {
	e := entry{Stamp: typed.Stamp}
	if typed.Value != nil {
		e.Value = t.encodeValue(typed.Value, name)
	}
	return e
}

func (t *typedTable[V]) stamp(name string) int64 { return t.get(name).Stamp }

func (t *typedTable[V]) revision() catalog.Revision { return t.describe() }

func (t *typedTable[V]) update(
	names []string, at int64, choose func(string, entry) (entry, bool),
) (changed bool, err error) {
	changed = t.put(names, at, func(name string, now catalog.Entry[V]) (catalog.Entry[V], bool) {
		e, chosen := choose(name, t.encodeEntry(name, now))
		if !chosen || e.Value == nil {
			return catalog.Entry[V]{Stamp: e.Stamp}, chosen
		}
		value, invalid := t.decodeValue(name, e.Value)
		if invalid != nil {
			err = invalid
		}
		return catalog.Entry[V]{Value: &value, Stamp: e.Stamp}, invalid == nil
	})
	return changed, err
}

func (t *typedTable[V]) document() func(extraMembers) []byte { return t.snapshot() }

func (t *typedTable[V]) parse(data []byte) (func(admitter) metadata.Merged, sender, error) {
	theirs, extra, err := t.decodeTable(data)
	origins := extra.Origins
	if theirs.Stamps == nil || theirs.Table == nil { // only a table with records has origins
		origins = nil
	}
	return func(admit admitter) (m metadata.Merged) {
		t.edit(func(own *tables.Configs[V]) bool {
			for name, from := range origins {
				isNewer := theirs.Stamps[name] > catalog.StampOf(*own, name)
				if !admit(name, from, func() entry { return t.entryIn(theirs, name) }, isNewer) {
					catalog.EntryOf(*own, name).StoreIn(&theirs, name)
				}
			}
			m.Changed, m.Newer = own.Merge(theirs)
			return m.Changed
		})
		return m
	}, sender{lacksAges: extra.LacksAges, hasAges: extra.HasAges}, err
}

// extraMembers are the members that documents have in addition to the files.
type extraMembers struct {
	Origins map[string]origin `json:"warmlogOrigins,omitempty"`
	// LacksAges is set in the topics of a broker that may lack some of their ages, and HasAges in those of any other.
	LacksAges bool `json:"warmlogLacksAges,omitempty"`
	HasAges   bool `json:"warmlogHasAges,omitempty"`
}

// addTo returns the unknown members of a table with these among them.
func (m extraMembers) addTo(rest tables.Members) tables.Members {
	if len(m.Origins) == 0 && !m.LacksAges && !m.HasAges {
		return rest
	}
	all := map[string]json.RawMessage{}
	own, _ := json.Marshal(m)      // cannot fail
	_ = json.Unmarshal(rest, &all) // fails only if there are none
	_ = json.Unmarshal(own, &all)
	text, _ := json.Marshal(all)
	return text
}

func extraMembersIn(rest tables.Members) (m extraMembers, err error) {
	if rest != nil {
		err = json.Unmarshal(rest, &m)
	}
	return m, err
}

func topicTable(meta *metadata.Tables) *typedTable[tables.Topic] {
	return &typedTable[tables.Topic]{
		get: meta.TopicEntry,
		describe: func() catalog.Revision {
			topics, _ := meta.Revisions()
			return topics
		},
		put:         meta.PutTopics,
		edit:        meta.EditTopics,
		encodeValue: (*tables.Topic).Encode,
		decodeValue: catalog.DecodeTopic,
		snapshot: func() func(extraMembers) []byte {
			all := meta.Snapshot().Topics
			return func(extra extraMembers) []byte {
				all.Rest = extra.addTo(all.Rest)
				return all.Encode()
			}
		},
		decodeTable: func(data []byte) (tables.Configs[tables.Topic], extraMembers, error) {
			all, err := tables.ParseTopics(metadata.TopicsTable, data)
			if err != nil {
				return tables.Configs[tables.Topic]{}, extraMembers{}, err
			}
			extra, err := extraMembersIn(all.Rest)
			return all.Configs, extra, err
		},
	}
}

func groupTable(meta *metadata.Tables) *typedTable[tables.Group] {
	return &typedTable[tables.Group]{
		get: meta.GroupEntry,
		describe: func() catalog.Revision {
			_, groups := meta.Revisions()
			return groups
		},
		put:         meta.PutGroups,
		edit:        meta.EditGroups,
		encodeValue: (*tables.Group).Encode,
		decodeValue: func(name string, text []byte) (tables.Group, error) {
			one, err := tables.ParseGroups("record", catalog.TableOfOne("subscriptionGroupTable", name, text))
			if err != nil {
				return tables.Group{}, err
			}
			return one.Table[name], nil
		},
		snapshot: func() func(extraMembers) []byte {
			all := meta.Snapshot().Groups
			return func(extra extraMembers) []byte {
				all.Rest = extra.addTo(all.Rest)
				return all.Encode()
			}
		},
		decodeTable: func(data []byte) (tables.Configs[tables.Group], extraMembers, error) {
			all, err := tables.ParseGroups(metadata.GroupsTable, data)
			if err != nil {
				return tables.Configs[tables.Group]{}, extraMembers{}, err
			}
			extra, err := extraMembersIn(all.Rest)
			return all.Configs, extra, err
		},
	}
}

// usersDocument is the result of [acl.Table.Export] with the origins, before the encryption.
type usersDocument struct {
	tables.Configs[acl.User]
	extraMembers
}

// putUsers is like [metadata.Tables.PutTopics].
func putUsers(
	c *tables.Configs[acl.User], names []string, at int64, choose catalog.Chooser[acl.User],
) (changed bool) {
	last := c.Version.Timestamp
	for _, name := range names {
		e, chosen := choose(name, catalog.EntryOf(*c, name))
		if !chosen {
			continue
		}
		if !changed {
			c.Set(name, e.Value) // copies the maps, once for all names
			c.Version.Timestamp, changed = max(last, at), true
		}
		e.StoreIn(c, name)
	}
	return changed
}

func userTable(users *metadata.Users[acl.User]) *typedTable[acl.User] {
	return &typedTable[acl.User]{
		get: func(name string) catalog.Entry[acl.User] { return catalog.EntryOf(users.All(), name) },
		describe: func() catalog.Revision {
			all := users.All()
			return catalog.Revision{Version: all.Version, HasStamps: all.Stamps != nil}
		},
		put: func(names []string, at int64, choose catalog.Chooser[acl.User]) (changed bool) {
			users.Edit(func(c *tables.Configs[acl.User]) bool {
				changed = putUsers(c, names, at, choose)
				return changed
			})
			return changed
		},
		edit: users.Edit,
		encodeValue: func(u *acl.User, _ string) []byte {
			text, _ := json.Marshal(u) // cannot fail
			return text
		},
		decodeValue: func(_ string, text []byte) (u acl.User, err error) {
			err = json.Unmarshal(text, &u)
			return u, err
		},
		snapshot: func() func(extraMembers) []byte {
			all := users.All()
			return func(extra extraMembers) []byte {
				text, _ := json.Marshal(usersDocument{all, extra}) // cannot fail
				return users.Seal(text)
			}
		},
		decodeTable: func(data []byte) (tables.Configs[acl.User], extraMembers, error) {
			var d usersDocument
			text, err := users.Unseal(data)
			if err != nil {
				err = fmt.Errorf("decrypt users: all brokers need the same administrator and password: %w", err)
			} else {
				err = json.Unmarshal(text, &d)
			}
			return d.Configs, d.extraMembers, err
		},
	}
}
