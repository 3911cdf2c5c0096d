package repo_test

import (
	"go/ast"
	"go/token"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
)

var (
	reservedForm  = regexp.MustCompile(`^(%[A-Z]+%|(?i:rmq_sys_)\w*)$`)
	topicConstant = regexp.MustCompile(`^[A-Z]\w*Topic$`)
	otherName     = regexp.MustCompile(`^(Prop|Err)`) // of a property or an error
	topicRule     = regexp.MustCompile(`^[Ii]s(System|Internal|Reserved)Topic$`)
)

// stringsIn returns the string literals below a node.
func stringsIn(root ast.Node) (all []string) {
	for n := range ast.Preorder(root) {
		if literal, ok := n.(*ast.BasicLit); ok && literal.Kind == token.STRING {
			text, _ := strconv.Unquote(literal.Value) // the parser has checked it
			all = append(all, text)
		}
	}
	return all
}

// reservedTopics returns the names and prefixes of topics that a source treats in a special way.
func (s source) reservedTopics() []string {
	all := slices.DeleteFunc(stringsIn(s.File), func(text string) bool { return !reservedForm.MatchString(text) })
	for n := range ast.Preorder(s.File) {
		switch n := n.(type) {
		case *ast.FuncDecl:
			if topicRule.MatchString(n.Name.Name) {
				all = append(all, stringsIn(n.Body)...)
			}
		case *ast.ValueSpec:
			if name := n.Names[0].Name; topicConstant.MatchString(name) && !otherName.MatchString(name) {
				all = append(all, stringsIn(n)...)
			}
		}
	}
	return all
}

// TestReservedTopicsBehaveAsDocumented in tests/store checks what the comment says about them.
func TestCommentOfTopicNamesEachReservedTopic(t *testing.T) {
	var comment string
	inCode := map[string]string{}
	for _, s := range readSources(t, os.DirFS(".")) {
		if own, _ := floorOf(s.path); own > broker {
			continue
		}
		for _, topic := range s.reservedTopics() {
			inCode[topic] = s.path
		}
		if s.path == "message/message.go" {
			for n := range ast.Preorder(s.File) {
				if field, ok := n.(*ast.Field); ok && len(field.Names) == 1 && field.Names[0].Name == "Topic" {
					_, comment, _ = strings.Cut(field.Doc.Text(), "  - ")
				}
			}
		}
	}
	words := regexp.MustCompile(`[\w%]+`).FindAllString(comment, -1)
	for topic, file := range inCode {
		if !slices.Contains(words, topic) {
			t.Errorf("the comment of Message.Topic lacks %s, which %s reserves", topic, file)
		}
	}
	for _, word := range words {
		if strings.ContainsAny(word, "_%") && inCode[word] == "" {
			t.Errorf("the comment of Message.Topic names %s, which is not reserved", word)
		}
	}
}
