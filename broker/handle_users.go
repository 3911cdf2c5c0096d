package broker

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/warmlog/warmlog/broker/acl"
	"github.com/warmlog/warmlog/broker/internal/protocol"
	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/internal/broker/accounts"
)

// Slaves accept changes of users, too, because mqadmin sends them to each broker: see [cluster.Cluster.ChangeUser].
// A change may have arrived by replication before its request, so repeating one is not an error.
// Source: AdminBrokerProcessor.

var errNoUsers = protocol.Refuse(remoting.NotSupported, "access control is not enabled at this broker")

// parseChoice sets on to the value of a choice.
func parseChoice(c accounts.Choice, text string, on *bool) error {
	if err := c.Check(text); err != nil {
		return protocol.Refuse(remoting.InvalidParameter, "%v", err)
	}
	*on = c.Is(text)
	return nil
}

// changeUser changes a user as [acl.Table.Change] does, at all brokers.
func (b *Broker) changeUser(r *remoting.Request, name string, change func(*acl.User) (*acl.User, error)) error {
	if b.o.Users == nil {
		return errNoUsers
	}
	return b.cluster.ChangeUser(r, name, change)
}

func unknownUser(name string) error {
	return protocol.Refuse(remoting.UserNotExist, "user %.50q does not exist", name)
}

// setUser handles AUTH_CREATE_USER and AUTH_UPDATE_USER. Empty fields stay as they are.
func (b *Broker) setUser(r *remoting.Request, _ *remoting.Command) error {
	body, err := b.cluster.BodyOf(r)
	if err != nil {
		return err
	}
	var info accounts.User
	if err := protocol.Unmarshal(body, &info); err != nil {
		return err
	}
	name, _ := r.Fields.Get("username")
	return b.changeUser(r, name, func(u *acl.User) (*acl.User, error) {
		switch creates := r.Code == remoting.CreateUser; {
		case u == nil && creates:
			u = new(acl.User)
		case u == nil:
			return nil, unknownUser(name)
		case creates && u.Password != info.Password:
			return nil, fmt.Errorf("user %q exists", name)
		}
		u.Password = cmp.Or(info.Password, u.Password)
		return u, errors.Join(
			parseChoice(accounts.Super, cmp.Or(info.UserType, accounts.Super.Format(u.Super)), &u.Super),
			parseChoice(accounts.Disabled, cmp.Or(info.UserStatus, accounts.Disabled.Format(u.Disabled)), &u.Disabled))
	})
}

// deleteUser handles AUTH_DELETE_USER.
func (b *Broker) deleteUser(r *remoting.Request, _ *remoting.Command) error {
	name, _ := r.Fields.Get("username")
	return b.changeUser(r, name, func(*acl.User) (*acl.User, error) { return nil, nil })
}

// getUsers handles AUTH_GET_USER and AUTH_LIST_USER.
func (b *Broker) getUsers(r *remoting.Request, answer *remoting.Command) error {
	h := protocol.Header{Fields: r.Fields}
	describe := func(name string, u *acl.User) (any, bool) {
		info := accounts.User{
			Username: name, UserType: accounts.Super.Format(u.Super), UserStatus: accounts.Disabled.Format(u.Disabled),
		}
		if b.revealsPassword(r, name) {
			info.Password = u.Password
		}
		return info, strings.Contains(name, h.OptionalString("filter"))
	}
	return b.describeUsers(answer, r.Code == remoting.ListUsers, h.OptionalString("username"), describe)
}

// revealsPassword reports whether the answer to a request has the password of a user: see Options.RevealPasswords.
//
// A list has none, because a signature does not cover the code: any request that a super user has sent in plain text
// could be replayed as that for the list. The administrator's password is a key of the brokers, and no request can
// change it, so other super users do not get it. No tunnel carries these requests, so the TLS is that of the client.
func (b *Broker) revealsPassword(r *remoting.Request, name string) bool {
	if !b.o.RevealPasswords || r.Code != remoting.GetUser {
		return false
	}
	_, hasTLS := r.Conn().TLS()
	asker := b.accessOf(r)
	isOthersAdmin := name == b.o.Users.Admin().AccessKey && name != asker.name
	return hasTLS && asker.user.Super && !isOthersAdmin
}

// describeUsers answers with the description of one user, or with a list of those that match.
func (b *Broker) describeUsers(answer *remoting.Command, list bool, name string, describe func(string, *acl.User) (info any, matches bool)) (err error) {
	if b.o.Users == nil {
		return errNoUsers
	}
	if !list {
		if u, ok := b.o.Users.User(name); ok { // mqadmin copyUser expects an empty answer otherwise
			info, _ := describe(name, &u)
			answer.Body, err = json.Marshal(info)
		}
		return err
	}
	all := []any{}
	for _, name := range b.o.Users.Names() {
		u, exists := b.o.Users.User(name)
		if info, matches := describe(name, &u); exists && matches {
			all = append(all, info)
		}
	}
	answer.Body, err = json.Marshal(all)
	return err
}

// subjectOf returns the user in the header of a request about entries.
func subjectOf(r *remoting.Request) string {
	subject, _ := r.Fields.Get("subject")
	return userOf(subject)
}

// userOf returns the name of the user in a subject.
func userOf(subject string) string {
	if kind, name, ok := strings.Cut(subject, ":"); ok && strings.EqualFold(kind+":", accounts.SubjectPrefix) {
		return name
	}
	return subject
}

func checkPolicyType(name string) error {
	if name != "" && !strings.EqualFold(name, accounts.CustomPolicy) {
		return protocol.Refuse(remoting.NotSupported, "policyType %.20q is not supported: use %s",
			name, accounts.CustomPolicy)
	}
	return nil
}

func parseEntry(info *accounts.Entry) (e acl.Entry, err error) {
	if e.Resource, err = acl.ParseResource(info.Resource); err != nil {
		return e, err
	}
	if e.Actions, err = acl.ParseActions(info.Actions); err != nil {
		return e, err
	}
	for _, text := range info.SourceIPs {
		source, err := acl.ParseSource(text)
		if err != nil {
			return e, err
		}
		e.Sources = append(e.Sources, source)
	}
	err = parseChoice(accounts.Deny, info.Decision, &e.Deny)
	return e, err
}

// setACL handles AUTH_CREATE_ACL and AUTH_UPDATE_ACL. An entry replaces the one with the same resource. The subject in
// the body precedes that in the header.
func (b *Broker) setACL(r *remoting.Request, _ *remoting.Command) error {
	var info accounts.ACL
	if err := protocol.Unmarshal(r.Body, &info); err != nil {
		return err
	}
	entries := map[string]acl.Entry{}
	for _, policy := range info.Policies {
		if err := checkPolicyType(policy.PolicyType); err != nil {
			return err
		}
		for _, one := range policy.Entries {
			e, err := parseEntry(&one)
			if err != nil {
				return protocol.Refuse(remoting.InvalidParameter, "%v", err)
			}
			if _, ok := entries[e.Resource]; ok {
				return protocol.Refuse(remoting.InvalidParameter, "resource %q has more than one entry", e.Resource)
			}
			entries[e.Resource] = e
		}
	}
	name := cmp.Or(userOf(info.Subject), subjectOf(r))
	return b.changeEntries(r, name, entries, func(e acl.Entry) bool { _, ok := entries[e.Resource]; return ok })
}

// deleteACL handles AUTH_DELETE_ACL. Without a resource it deletes all entries of the user.
func (b *Broker) deleteACL(r *remoting.Request, _ *remoting.Command) (err error) {
	h := protocol.Header{Fields: r.Fields}
	if err := checkPolicyType(h.OptionalString("policyType")); err != nil {
		return err
	}
	resource := h.OptionalString("resource")
	if resource != "" {
		if resource, err = acl.ParseResource(resource); err != nil {
			return protocol.Refuse(remoting.InvalidParameter, "%v", err)
		}
	}
	matches := func(e acl.Entry) bool { return resource == "" || e.Resource == resource }
	return b.changeEntries(r, subjectOf(r), nil, matches)
}

func (b *Broker) changeEntries(
	r *remoting.Request, name string, add map[string]acl.Entry, remove func(acl.Entry) bool,
) error {
	return b.changeUser(r, name, func(u *acl.User) (*acl.User, error) {
		if u == nil {
			return nil, unknownUser(name)
		}
		u.Entries = slices.AppendSeq(slices.DeleteFunc(u.Entries, remove), maps.Values(add))
		slices.SortFunc(u.Entries, func(a, b acl.Entry) int { return strings.Compare(a.Resource, b.Resource) })
		return u, nil
	})
}

// getACLs handles AUTH_GET_ACL and AUTH_LIST_ACL.
func (b *Broker) getACLs(r *remoting.Request, answer *remoting.Command) error {
	h := protocol.Header{Fields: r.Fields}
	subjects := h.OptionalString("subjectFilter")
	resources := h.OptionalString("resourceFilter")
	return b.describeUsers(answer, r.Code == remoting.ListACLs, subjectOf(r), func(name string, u *acl.User) (any, bool) {
		entries := []accounts.Entry{}
		for _, e := range u.Entries {
			info := accounts.Entry{
				Resource: e.Resource, Actions: e.Actions.Names(), SourceIPs: []string{},
				Decision: accounts.Deny.Format(e.Deny),
			}
			for _, source := range e.Sources {
				info.SourceIPs = append(info.SourceIPs, source.String())
			}
			if strings.Contains(e.Resource, resources) {
				entries = append(entries, info)
			}
		}
		info := accounts.NewACL(name, entries)
		return info, len(entries) > 0 && strings.Contains(info.Subject, subjects)
	})
}
