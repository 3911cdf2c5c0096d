// Package acl has the users of a broker and their permissions, in the model of RocketMQ's ACL 2.0.
//
// A super user may do everything. Other users have entries, which allow or deny actions on a resource:
//
//	Topic:Orders    Group:billing-*    Topic:*    Cluster:DefaultCluster    *
//
// Of the entries that match a request, the one with the most specific resource decides. Without one, the request is
// denied.
package acl

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
)

// Actions is a set of actions.
type Actions uint8

// The actions. Source: Action.
const (
	Pub Actions = 1 << iota
	Sub
	Create
	Update
	Delete
	Get
	List
	All = Pub | Sub | Create | Update | Delete | Get | List
)

var actionNames = []string{"Pub", "Sub", "Create", "Update", "Delete", "Get", "List"}

// ParseActions parses the names of actions, in any case.
func ParseActions(names []string) (a Actions, err error) {
	for _, name := range names {
		switch i := slices.IndexFunc(actionNames, func(known string) bool { return strings.EqualFold(known, name) }); {
		case i >= 0:
			a |= 1 << i
		case strings.EqualFold(name, "All"):
			a = All
		default:
			return 0, fmt.Errorf("unknown action %.20q: use All or some of %v", name, actionNames)
		}
	}
	if a == 0 {
		return 0, fmt.Errorf("no actions: use All or some of %v", actionNames)
	}
	return a, nil
}

// Names returns the names of the actions.
func (a Actions) Names() (names []string) {
	if a == All {
		return []string{"All"}
	}
	for i, name := range actionNames {
		if a&(1<<i) != 0 {
			names = append(names, name)
		}
	}
	return names
}

// The prefixes of resources.
const (
	Topic   = "Topic:"
	Group   = "Group:"
	Cluster = "Cluster:"
)

// maxName limits the names of users and resources, and passwords.
const maxName = 255 // bytes

// ParseResource validates a resource, and returns it with the usual spelling of its prefix.
func ParseResource(text string) (string, error) {
	if text == "*" {
		return text, nil
	}
	kind, name, _ := strings.Cut(text, ":")
	if name != "" && len(name) <= maxName && !strings.Contains(name[:len(name)-1], "*") {
		for _, prefix := range []string{Topic, Group, Cluster} {
			if strings.EqualFold(kind+":", prefix) {
				return prefix + name, nil
			}
		}
	}
	return "", fmt.Errorf("invalid resource %.50q: use *, Topic:NAME, Group:NAME or Cluster:NAME; a name may end with *", text)
}

// ParseSource parses an IP address or a network in CIDR notation.
func ParseSource(text string) (netip.Prefix, error) {
	if a, err := netip.ParseAddr(text); err == nil {
		return a.Unmap().Prefix(a.Unmap().BitLen())
	}
	p, err := netip.ParsePrefix(text)
	if err != nil {
		return p, fmt.Errorf("source %.50q is neither an IP address nor a network", text)
	}
	return p, nil
}

// Entry allows or denies actions on a resource.
type Entry struct {
	Resource string         `json:"resource"` // a result of ParseResource
	Actions  Actions        `json:"actions"`
	Sources  []netip.Prefix `json:"sources,omitempty"` // addresses of the clients that it applies to; empty: all
	Deny     bool           `json:"deny,omitempty"`
}

// specificity returns how well the entry matches a resource, or 0 if it does not match.
func (e *Entry) specificity(resource string) int {
	if e.Resource == resource {
		return len(resource) + 2
	}
	if prefix, ok := strings.CutSuffix(e.Resource, "*"); ok && strings.HasPrefix(resource, prefix) {
		return len(prefix) + 1
	}
	return 0
}

// User is a user with its permissions. The zero value has none.
type User struct {
	Password string  `json:"password"` // not hashed: it is the key of the signatures
	Super    bool    `json:"super,omitempty"`
	Disabled bool    `json:"disabled,omitempty"`
	Entries  []Entry `json:"entries,omitempty"` // at most one for each resource
}

// May reports whether a client of the user may access a resource. An entry matches if it has any of the actions.
func (u *User) May(actions Actions, resource string, from netip.Addr) bool {
	if u.Disabled || u.Super {
		return !u.Disabled
	}
	from = from.Unmap().WithZone("")
	best, allowed := 0, false
	for i := range u.Entries {
		e := &u.Entries[i]
		if n := e.specificity(resource); n > best && e.Actions&actions != 0 &&
			(len(e.Sources) == 0 || slices.ContainsFunc(e.Sources, func(p netip.Prefix) bool { return p.Contains(from) })) {
			best, allowed = n, !e.Deny
		}
	}
	return allowed
}
