module github.com/warmlog/warmlog/watermill

go 1.26.0

require github.com/warmlog/warmlog v0.0.0

require (
	github.com/ThreeDotsLabs/watermill v1.5.3 // indirect
	github.com/google/uuid v1.6.0 // indirect
	github.com/lithammer/shortuuid/v3 v3.0.7 // indirect
	github.com/oklog/ulid v1.3.1 // indirect
)

replace github.com/warmlog/warmlog => ..
