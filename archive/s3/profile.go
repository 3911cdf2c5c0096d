package s3

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/minio/minio-go/v7/pkg/credentials"
	"gopkg.in/ini.v1"
)

// These are settings of a profile.
const (
	accessKeySetting = "aws_access_key_id"
	secretKeySetting = "aws_secret_access_key"
	tokenSetting     = "aws_session_token"
	processSetting   = "credential_process"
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
	files, err := readSharedFiles()
	if err != nil {
		return keys, err
	}
	profile, err := files.profile(name, ini.LoadOptions{})
	if err != nil {
		return keys, err
	}
	value := func(setting string) string { return profile.Key(setting).String() }
	has := func(setting string) bool { return value(setting) != "" }
	switch {
	case has(accessKeySetting) != has(secretKeySetting):
		return keys, errors.New("it has only one of " + accessKeySetting + " and " + secretKeySetting)
	case has(accessKeySetting):
		return credentials.Value{
			AccessKeyID: value(accessKeySetting), SecretAccessKey: value(secretKeySetting),
			SessionToken: value(tokenSetting), SignerType: credentials.SignatureV4,
		}, nil
	case slices.ContainsFunc(signOnSettings, has):
		if keys, err = ask(&credentials.FileAWSCredentials{Profile: name}, o, lookupTimeout); err != nil {
			// The error of minio-go quotes the answer of the portal, which can have the token.
			return keys, errors.New("its single sign-on has failed: check its settings, and run aws sso login")
		}
		return keys, nil
	case strings.TrimSpace(value(processSetting)) == "":
		return keys, nil
	}
	verbatim, err := files.profile(name, ini.LoadOptions{IgnoreInlineComment: true, PreserveSurroundedQuote: true})
	if err != nil {
		return keys, err
	}
	return processKeys(parseCommand(value(processSetting), verbatim.Key(processSetting).String()), limits)
}

// sharedFiles holds the contents of the two files of AWS. A missing file is empty.
type sharedFiles struct{ config, credentials []byte }

func readSharedFiles() (files sharedFiles, err error) {
	if files.config, err = readSharedFile("AWS_CONFIG_FILE", "config"); err != nil {
		return files, err
	}
	files.credentials, err = readSharedFile("AWS_SHARED_CREDENTIALS_FILE", "credentials")
	return files, err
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

// profile merges the files, and returns one profile. The credentials file overrides the config file.
func (f sharedFiles) profile(name string, options ini.LoadOptions) (*ini.Section, error) {
	config, configErr := ini.LoadSources(options, f.config)
	secrets, secretsErr := ini.LoadSources(options, f.credentials)
	if configErr != nil || secretsErr != nil {
		return nil, errBadFile
	}
	// All profiles are merged, because the parser lets a profile such as a.b inherit the settings of a.
	profiles := configProfiles(config)
	for _, section := range secrets.Sections() {
		if section.Name() != ini.DefaultSection && !strings.HasPrefix(section.Name(), "profile ") {
			profiles[section.Name()] = override(profiles, section)
		}
	}
	merged := ini.Empty()
	for profile, settings := range profiles {
		section := merged.Section(profile)
		for _, setting := range settings {
			if _, err := section.NewKey(setting.Name(), setting.Value()); err != nil {
				return nil, errBadFile
			}
		}
	}
	if _, found := profiles[name]; !found {
		return nil, errNoProfile
	}
	return merged.Section(name), nil
}

// configProfiles returns the settings of each profile in the config file. Its sections are named [profile NAME]. Only
// the default profile may also be [default], which counts if the long form is missing.
func configProfiles(config *ini.File) map[string][]*ini.Key {
	profiles := map[string][]*ini.Key{}
	for _, section := range config.Sections() {
		name, isLong := strings.CutPrefix(section.Name(), "profile ")
		isDefault := strings.EqualFold(name, "default") && name != ini.DefaultSection
		_, known := profiles[name]
		counts := isLong || isDefault && !known
		if counts {
			profiles[name] = section.Keys()
		}
	}
	return profiles
}

// override returns the settings of a profile, followed by those of its section in the credentials file.
func override(profiles map[string][]*ini.Key, section *ini.Section) []*ini.Key {
	settings, known := profiles[section.Name()]
	hasPair := section.HasKey(accessKeySetting) && section.HasKey(secretKeySetting)
	for _, setting := range section.Keys() {
		// Half of a pair of keys must not be combined with the credentials of the config file.
		isKey := slices.Contains([]string{accessKeySetting, secretKeySetting, tokenSetting}, setting.Name())
		if !isKey || hasPair || !known {
			settings = append(settings, setting)
		}
	}
	return settings
}
