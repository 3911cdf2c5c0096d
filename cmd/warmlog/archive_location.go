package main

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/archive"
	"github.com/warmlog/warmlog/archive/s3"
	"github.com/warmlog/warmlog/internal/broker/typed"
	"github.com/warmlog/warmlog/internal/files/layout"
)

// archiveHelp describes the flag --archive.
const archiveHelp = `With --archive a segment is deleted only once its messages are in an existing directory, or
in s3://BUCKET/PREFIX. Consumers still get them. Give all brokers of a group the same
location. Parameters follow it as in a URL, such as '/mnt/archive?max-age=90d&grace=2d':

  max-age            how long the archive keeps a message (default for ever)
  max-delay          upload messages after this time although they fill no object (default 10m)
  grace              how long unused objects stay, and mistakes can be undone (default 1d)
  delete-unarchived  on a full disk, lose messages that the archive lacks, to accept new ones
  free-segments      let long-lived topics leave the disk, in an archive that release 0.6 began
  endpoint, region   of S3, such as endpoint=https://storage.example.com
  virtual-host       address S3 as BUCKET.HOST instead of HOST/BUCKET, as some providers require

Credentials for S3 come from AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or from the other
places that package archive/s3 lists. The log remembers its archive: to end it, start all
brokers once with --archive abandon. See docs/history.md#the-archive.`

// parseArchiveFlag returns the option for a value of --archive.
func parseArchiveFlag(text string) (warmlog.Archive, error) {
	if text == "" || text == "abandon" {
		return warmlog.Archive{Abandon: text != ""}, nil
	}
	return parseLocation(text)
}

// isURL reports whether a word is meant as a URL, not as a directory.
func isURL(word string) bool {
	place, _, _ := strings.Cut(word, "?")
	return strings.Contains(place, "://") || strings.HasPrefix(strings.ToLower(place), "s3:")
}

// isArchive reports whether the argument of a command names an archive instead of a store.
func isArchive(word string) bool {
	if layout.CheckStore(layout.Store(word)) == nil {
		return false
	}
	dir, _, _ := strings.Cut(word, "?")
	has := func(name string) bool {
		info, err := os.Stat(filepath.Join(dir, name))
		return err == nil && info.IsDir()
	}
	return isURL(word) || has("heads") || has("catalog")
}

// parseLocation parses a directory or a URL with its parameters. It makes no request. An error is a misuse, and repeats
// no part of the text, into which a user may have put a secret.
func parseLocation(text string) (o warmlog.Archive, err error) {
	place, query, _ := strings.Cut(text, "?")
	parameters, err := url.ParseQuery(query)
	if err != nil {
		return o, misuse{errors.New("the parameters of the archive must have the form ?NAME=VALUE&NAME=VALUE")}
	}
	if err = takeParameters(parameters, &o); err == nil {
		o.Bucket, err = bucketAt(place, parameters)
	}
	if err != nil {
		return o, misuse{err}
	}
	return o, nil
}

// takeParameters moves the parameters into an option, except for those of S3.
func takeParameters(parameters url.Values, o *warmlog.Archive) error {
	durations := map[string]*time.Duration{"max-age": &o.MaxAge, "max-delay": &o.MaxDelay, "grace": &o.Grace}
	switches := map[string]*bool{"delete-unarchived": &o.DeleteUnarchived, "free-segments": &o.FreeSegments}
	for _, name := range slices.Sorted(maps.Keys(parameters)) {
		switch value := parameters.Get(name); {
		case len(parameters[name]) > 1:
			return errors.New("a parameter of the archive is given twice")
		case name == "endpoint", name == "region":
			continue
		case name == "virtual-host":
			on, err := parseSwitch(name, value)
			if err != nil {
				return err
			}
			parameters.Set(name, strconv.FormatBool(on)) // package s3 accepts only this spelling
			continue
		case durations[name] != nil:
			d, err := typed.ParseDuration(value)
			if err != nil || d < 0 {
				return fmt.Errorf("%s must be a duration such as 30s, 12h or 90d", name)
			}
			*durations[name] = d
		case switches[name] != nil:
			on, err := parseSwitch(name, value)
			if err != nil {
				return err
			}
			*switches[name] = on
		default:
			return errors.New("an archive has only the parameters max-age, max-delay, grace, delete-unarchived, " +
				"free-segments, endpoint, region and virtual-host; " +
				"credentials belong in AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY")
		}
		delete(parameters, name)
	}
	return nil
}

// parseSwitch parses the value of a parameter that is true or false. A parameter without a value is true.
func parseSwitch(name, value string) (bool, error) {
	on, err := strconv.ParseBool(cmp.Or(value, "true"))
	if err != nil {
		return false, fmt.Errorf("%s must be true or false", name)
	}
	return on, nil
}

func bucketAt(place string, parameters url.Values) (archive.Bucket, error) {
	switch {
	case isURL(place):
		o, err := s3.ParseURL(strings.TrimSuffix(place+"?"+parameters.Encode(), "?"))
		if err != nil {
			return nil, err
		}
		return s3.New(o)
	case place == "":
		return nil, errors.New("an archive is a directory or s3://BUCKET/PREFIX")
	case len(parameters) > 0:
		return nil, errors.New("endpoint, region and virtual-host require s3://BUCKET/PREFIX")
	}
	return archive.Dir(place), nil
}
