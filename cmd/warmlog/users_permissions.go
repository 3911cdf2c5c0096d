package main

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/warmlog/warmlog/broker/acl"
	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/internal/broker/accounts"
	"github.com/warmlog/warmlog/internal/broker/typed"
)

// permissions are the entries of a user by their resource.
type permissions map[string]accounts.Entry

func aclRequest(code int32, user string, body []byte) *remoting.Command {
	request := newRequest(code, body)
	request.Fields.Set("subject", accounts.SubjectPrefix+user)
	return request
}

// permissions returns a user that must exist, and its entries.
func (c *client) permissions(name string) (accounts.User, permissions, error) {
	user, err := c.user(name)
	if err != nil {
		return user, nil, err
	}
	info, err := askUsers[accounts.ACL](c, aclRequest(remoting.GetACL, name, nil))
	entries := permissions{}
	for _, e := range info.Entries() {
		entries[e.Resource] = e
	}
	return user, entries, err
}

const checkPermissions = "warmlog users show prints the permissions"

// setEntries replaces the entries of a user that have the same resources.
func (c *client) setEntries(user string, entries []accounts.Entry) error {
	body, err := json.Marshal(accounts.NewACL(user, entries))
	if err == nil {
		_, err = c.change(aclRequest(remoting.CreateACL, user, body), checkPermissions)
	}
	return err
}

// permissionJSON is an entry as the commands print it.
type permissionJSON struct {
	User     string   `json:"user"`
	Resource string   `json:"resource"`
	Actions  []string `json:"actions"`
	Deny     bool     `json:"deny"`
	Sources  []string `json:"sources,omitempty"`
}

// printPermissions prints the entries that a user has at present.
func (a *app) printPermissions(c *client, name string) error {
	user, entries, err := c.permissions(name)
	if err != nil {
		return err
	}
	if accounts.Disabled.Is(user.UserStatus) {
		a.note("the user is disabled, and may do nothing")
	} else if accounts.Super.Is(user.UserType) {
		a.note("the user is a super user, and may do everything")
	}
	var rows []permissionJSON
	for _, resource := range slices.Sorted(maps.Keys(entries)) {
		e := entries[resource]
		rows = append(rows, permissionJSON{name, resource, e.Actions, accounts.Deny.Is(e.Decision), e.SourceIPs})
	}
	return printTable(a, "user\tresource\tdecision\tactions\tfrom", rows, func(p permissionJSON) []string {
		return []string{p.User, p.Resource, strings.ToLower(accounts.Deny.Format(p.Deny)),
			strings.Join(p.Actions, ","), cmp.Or(strings.Join(p.Sources, ","), "anywhere")}
	})
}

func (a *app) showPermissions() *cobra.Command {
	var broker brokerFlags
	cmd := &cobra.Command{
		Use:   "show USER --broker HOST:PORT",
		Short: "Show the permissions of a user",
		Long: `show prints the entries of a user. Each allows or denies actions on a resource. The matching
entry with the most specific resource decides, and a request without one is denied.`,
		Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			return broker.use(cmd, func(c *client) error {
				a.noteSlave(c)
				return a.printPermissions(c, args[0])
			})
		},
	}
	broker.require(cmd)
	return cmd
}

// entryFlags select actions on resources.
type entryFlags struct {
	resourceTexts, actionTexts []string
	broker                     brokerFlags

	// These are set by check.
	resources []string
	actions   acl.Actions // all if the flag is absent
}

func (f *entryFlags) register(cmd *cobra.Command) {
	cmd.Flags().StringArrayVar(&f.resourceTexts, "resource", nil,
		"`list` of Topic:NAME, Group:NAME, Cluster:NAME or *; a name may end with *")
	cmd.Flags().StringArrayVar(&f.actionTexts, "actions", nil,
		"`list` of Pub, Sub, Create, Update, Delete, Get and List, or All")
	_ = cmd.MarkFlagRequired("resource")
	f.broker.require(cmd)
}

// listItems returns the items of all values of a flag.
func listItems(values []string) []string { return typed.Fields(strings.Join(values, ",")) }

func (f *entryFlags) check() (err error) {
	for _, text := range listItems(f.resourceTexts) {
		resource, err := acl.ParseResource(text)
		if err != nil {
			return fmt.Errorf("--resource: %w", err)
		}
		if !slices.Contains(f.resources, resource) {
			f.resources = append(f.resources, resource)
		}
	}
	if f.resources == nil {
		return errors.New("--resource must not be empty")
	}
	if f.actions = acl.All; f.actionTexts == nil {
		return nil
	}
	if f.actions, err = acl.ParseActions(listItems(f.actionTexts)); err != nil {
		return fmt.Errorf("--actions: %w", err)
	}
	return nil
}

// grantFlags are the flags of grant.
type grantFlags struct {
	entryFlags
	sourceTexts   []string
	deny, replace bool
}

func (a *app) grant() *cobra.Command {
	var f grantFlags
	cmd := &cobra.Command{
		Use:   "grant USER --broker HOST:PORT --resource RESOURCES --actions ACTIONS",
		Short: "Allow or deny a user actions on topics, groups or the cluster",
		Long: `grant adds actions to the entries of a user, and prints all of its entries. A producer needs
Pub on its topic. A consumer needs Sub on its topic and on its group.

A user has one entry for each resource. If that has another decision or other sources than
the flags, the command fails unless you set --replace.`,
		Example: `  warmlog users grant shop --broker 10911 --admin-file admin --resource 'Topic:*' --actions Pub,Sub
  warmlog users grant shop --broker 10911 --admin-file admin --resource Topic:wages --actions All --deny`,
		Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			sources, err := parseSources(listItems(f.sourceTexts))
			if err == nil && f.sourceTexts != nil && len(sources) == 0 { // it would apply to all addresses
				err = errors.New("--source must not be empty")
			}
			if err := cmp.Or(f.check(), err); err != nil {
				return misuse{err}
			}
			return a.useMaster(cmd, &f.broker, func(c *client) error { return a.runGrant(c, args[0], &f, sources) })
		},
	}
	f.register(cmd)
	_ = cmd.MarkFlagRequired("actions")
	flags := cmd.Flags()
	flags.BoolVar(&f.deny, "deny", false, "deny the actions, as an exception to a less specific entry")
	flags.StringArrayVar(&f.sourceTexts, "source", nil,
		"`list` of IP addresses and networks of the clients that the entries apply to (default all)")
	flags.BoolVar(&f.replace, "replace", false, "replace the entries of these resources instead of adding to them")
	return cmd
}

// parseSources returns addresses and networks as sorted networks, so that two lists can be compared.
func parseSources(texts []string) ([]string, error) {
	sources := []string{}
	for _, text := range texts {
		source, err := acl.ParseSource(text)
		if err != nil {
			return nil, fmt.Errorf("--source: %w", err)
		}
		sources = append(sources, source.String())
	}
	slices.Sort(sources)
	return slices.Compact(sources), nil
}

func (a *app) runGrant(c *client, user string, f *grantFlags, sources []string) error {
	_, present, err := c.permissions(user)
	if err != nil {
		return err
	}
	var entries []accounts.Entry
	for _, resource := range f.resources {
		actions := f.actions
		if old, exists := present[resource]; exists && !f.replace {
			oldActions, badActions := acl.ParseActions(old.Actions)
			oldSources, badSources := parseSources(old.SourceIPs)
			if err := cmp.Or(badActions, badSources); err != nil {
				return c.malformed(err)
			}
			if accounts.Deny.Is(old.Decision) != f.deny || !slices.Equal(oldSources, sources) {
				return fmt.Errorf("user %q has an entry for %s with another decision or other sources; "+
					"to replace it, set --replace", user, resource)
			}
			actions |= oldActions
		}
		entries = append(entries, accounts.Entry{
			Resource: resource, Actions: actions.Names(), SourceIPs: sources, Decision: accounts.Deny.Format(f.deny),
		})
	}
	if err := c.setEntries(user, entries); err != nil {
		return err
	}
	return a.printPermissions(c, user)
}

func (a *app) revoke() *cobra.Command {
	var f entryFlags
	cmd := &cobra.Command{
		Use:   "revoke USER --broker HOST:PORT --resource RESOURCES",
		Short: "Take actions out of the entries of a user",
		Long: `revoke takes a grant back, also one with --deny, and prints the remaining entries. Without
--actions it removes the whole entries.

A resource is written as show prints it. The command fails if the user has no such entry,
because a less specific one may still allow the actions. To make an exception to Topic:*,
use grant --deny.`,
		Example: `  warmlog users revoke shop --broker 10911 --admin-file admin --resource Topic:orders --actions Pub`,
		Args:    cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := f.check(); err != nil {
				return misuse{err}
			}
			return a.useMaster(cmd, &f.broker, func(c *client) error { return a.runRevoke(c, args[0], &f) })
		},
	}
	f.register(cmd)
	return cmd
}

func (a *app) runRevoke(c *client, user string, f *entryFlags) error {
	_, present, err := c.permissions(user)
	if err != nil {
		return err
	}
	var reduced []accounts.Entry
	var removed []string
	for _, resource := range f.resources {
		e, exists := present[resource]
		actions, err := acl.ParseActions(e.Actions)
		switch {
		case exists && err != nil:
			return c.malformed(err)
		case actions&f.actions == 0:
			return fmt.Errorf("user %q has no entry for %s with these actions, so nothing has changed; "+
				"see 'warmlog users show'", user, resource)
		case actions&^f.actions == 0:
			removed = append(removed, resource)
		default:
			e.Actions = (actions &^ f.actions).Names()
			reduced = append(reduced, e)
		}
	}
	if reduced != nil {
		if err := c.setEntries(user, reduced); err != nil {
			return err
		}
	}
	for _, resource := range removed {
		request := aclRequest(remoting.DeleteACL, user, nil)
		request.Fields.Set("resource", resource)
		if _, err := c.change(request, checkPermissions); err != nil {
			return err
		}
	}
	return a.printPermissions(c, user)
}
