package repo_test

import (
	"log"
	"os"
	"testing"

	"github.com/warmlog/warmlog/internal/testing/storetest"
)

var must = storetest.Must

func TestMain(m *testing.M) {
	if err := os.Chdir("../.."); err != nil {
		log.Fatal(err)
	}
	m.Run()
}
