package main

import (
	"encoding/json"
	"fmt"
	"go/token"
	"os"
	"os/exec"
	"path/filepath"
)

const gremlins = "github.com/go-gremlins/gremlins/cmd/gremlins@v0.6.0"

// place is the position of an operator.
type place struct {
	file         string // without its directory
	line, column int
}

// listing has the kinds of mutants that gremlins makes of each operator.
type listing struct {
	kinds       map[place][]string
	count, used int
}

func (l *listing) at(p token.Position) []string {
	return l.kinds[place{filepath.Base(p.Filename), p.Line, p.Column}]
}

// listWithGremlins lets gremlins find the mutants, with all its mutators. It would build the tests again for each one,
// so it does not run them.
func listWithGremlins(dir string) (*listing, error) {
	path := filepath.Join(dir, "gremlins.json")
	out, err := exec.Command("go", "run", gremlins, "unleash", "--dry-run", "--silent", "--output", path,
		"--invert-assignments", "--invert-bitwise", "--invert-bwassign", "--invert-logical", "--invert-loopctrl",
		"--remove-self-assignments", "./"+coreDir).CombinedOutput()
	if err != nil {
		return nil, fmt.Errorf("gremlins: %w: %s", err, out)
	}
	text, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	var output struct {
		Files []struct {
			Name      string `json:"file_name"`
			Mutations []struct {
				Type         string
				Line, Column int
			}
		}
	}
	if err := json.Unmarshal(text, &output); err != nil {
		return nil, fmt.Errorf("the output of gremlins: %w", err)
	}
	l := &listing{kinds: map[place][]string{}}
	for _, f := range output.Files {
		for _, m := range f.Mutations {
			p := place{f.Name, m.Line, m.Column}
			l.kinds[p] = append(l.kinds[p], m.Type)
			l.count++
		}
	}
	return l, nil
}

// replacements are the operators that the mutators of gremlins put in the place of others.
var replacements = map[string]map[token.Token]token.Token{
	"ARITHMETIC_BASE": {
		token.ADD: token.SUB, token.SUB: token.ADD, token.MUL: token.QUO, token.QUO: token.MUL, token.REM: token.MUL,
	},
	"CONDITIONALS_BOUNDARY": {token.LSS: token.LEQ, token.LEQ: token.LSS, token.GTR: token.GEQ, token.GEQ: token.GTR},
	"CONDITIONALS_NEGATION": {
		token.EQL: token.NEQ, token.NEQ: token.EQL,
		token.LSS: token.GEQ, token.GEQ: token.LSS, token.GTR: token.LEQ, token.LEQ: token.GTR,
	},
	"INCREMENT_DECREMENT":     {token.INC: token.DEC, token.DEC: token.INC},
	"INVERT_ASSIGNMENTS":      {token.ADD_ASSIGN: token.SUB_ASSIGN, token.SUB_ASSIGN: token.ADD_ASSIGN},
	"INVERT_BITWISE":          {token.AND: token.OR, token.OR: token.AND, token.SHL: token.SHR, token.SHR: token.SHL},
	"INVERT_LOGICAL":          {token.LAND: token.LOR, token.LOR: token.LAND},
	"INVERT_LOOPCTRL":         {token.BREAK: token.CONTINUE, token.CONTINUE: token.BREAK},
	"INVERT_NEGATIVES":        {token.SUB: token.ADD},
	"REMOVE_SELF_ASSIGNMENTS": {token.ADD_ASSIGN: token.ASSIGN, token.SUB_ASSIGN: token.ASSIGN},
}
