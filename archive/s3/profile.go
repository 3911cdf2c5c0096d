package s3

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"

	"github.com/minio/minio-go/v7/pkg/credentials"
	"gopkg.in/ini.v1"
)

// These are settings of a profile.
const (
	accessKeySetting = "aws_access_key_id"
	secretKeySetting = "aws_secret_access_key"
	tokenSetting     = "aws_session_token"
)

var signOnSettings = []string{"sso_role_name", "sso_session", "sso_start_url", "sso_account_id", "sso_region"}

var (
	errNoProfile = errors.New("it is missing, or a file cannot be opened")
	// errBadFile replaces the error of the parser, which quotes the line. That line can have a secret.
	errBadFile = errors.New("a file is malformed or cannot be read")
)

// profileKeys returns neither keys nor an error if the user has configured no profile.
func profileKeys(o Options, limits timeouts) (credentials.Value, error) {
	name := cmp.Or(os.Getenv("AWS_PROFILE"), "default")
	keys, err := resolveProfile(name, o, limits)
	if err == nil {
		return keys, nil
	}
	if errors.Is(err, errNoProfile) && name == "default" {
		return credentials.Value{}, nil
	}
	return credentials.Value{}, fmt.Errorf("the profile %q in the shared files of AWS: %w", name, err)
}

// resolveProfile prefers keys to a single sign-on, and that to a credential_process, as minio-go does. It leaves only
// the sign-on to that library, which cannot end a process, and neither accepts quotes nor a command without arguments.
func resolveProfile(name string, o Options, limits timeouts) (keys credentials.Value, err error) {
	config, configErr := readSharedFile("AWS_CONFIG_FILE", "config")
	secrets, secretsErr := readSharedFile("AWS_SHARED_CREDENTIALS_FILE", "credentials")
	if err := cmp.Or(configErr, secretsErr); err != nil {
		return keys, err
	}
	settings, err := readProfile(name, config, secrets, ini.LoadOptions{})
	id, secret := settings[accessKeySetting], settings[secretKeySetting]
	switch {
	case err != nil:
		return keys, err
	case (id == "") != (secret == ""):
		return keys, errors.New("it has only one of " + accessKeySetting + " and " + secretKeySetting)
	case id != "":
		return staticKeys(id, secret, settings[tokenSetting]), nil
	case slices.ContainsFunc(signOnSettings, func(setting string) bool { return settings[setting] != "" }):
		if keys, err = ask(&credentials.FileAWSCredentials{Profile: name}, o, lookupTimeout); err != nil {
			// The error of minio-go quotes the answer of the portal, which can have the token.
			return keys, errors.New("its single sign-on has failed: check its settings, and run aws sso login")
		}
		return keys, nil
	}
	// By default the parser removes quotes around a whole value, and cuts it at a # or ; even within quotes.
	verbatim := ini.LoadOptions{IgnoreInlineComment: true, PreserveSurroundedQuote: true}
	settings, err = readProfile(name, config, secrets, verbatim)
	if command := parseCommand(settings["credential_process"]); len(command) > 0 {
		return processKeys(command, limits)
	}
	return keys, err
}

// readSharedFile reads the file that a variable names, or else the one with the given name in ~/.aws.
func readSharedFile(variable, name string) ([]byte, error) {
	path := os.Getenv(variable)
	if path == "" {
		home, err := os.UserHomeDir()
		if err != nil { // a service often has no home
			return nil, nil
		}
		path = filepath.Join(home, ".aws", name)
	}
	text, err := os.ReadFile(path)
	if err == nil || errors.Is(err, fs.ErrNotExist) {
		return text, nil
	}
	if failure, ok := errors.AsType[*fs.PathError](err); ok && failure.Op == "open" {
		return nil, errNoProfile // a service may not be allowed to enter its home
	}
	return nil, errBadFile
}

// readProfile returns the settings of a profile. Those of the credentials file override those of the config file, whose
// sections are named [profile NAME]. Only the default profile may also be [default] there, if the long form is missing.
func readProfile(name string, configText, secretsText []byte, options ini.LoadOptions) (map[string]string, error) {
	config, configErr := ini.LoadSources(options, configText)
	secrets, secretsErr := ini.LoadSources(options, secretsText)
	if configErr != nil || secretsErr != nil {
		return nil, errBadFile
	}
	section := "profile " + name
	if name == "default" && !config.HasSection(section) {
		section = name
	}
	if !config.HasSection(section) && !secrets.HasSection(name) {
		return nil, errNoProfile
	}
	overrides := secrets.Section(name)
	if config.HasSection(section) && (!overrides.HasKey(accessKeySetting) || !overrides.HasKey(secretKeySetting)) {
		// Half of a pair of keys must not be combined with the credentials of the config file.
		for _, setting := range []string{accessKeySetting, secretKeySetting, tokenSetting} {
			overrides.DeleteKey(setting)
		}
	}
	settings := config.Section(section).KeysHash()
	maps.Copy(settings, overrides.KeysHash())
	return settings, nil
}
