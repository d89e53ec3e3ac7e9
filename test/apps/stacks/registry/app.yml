group: services
redundant: false
client:
  functions: |
    blobs=http://registry:5000/v2/app/blobs
    call() { curl -fsSm5 "$@"; }
  write: |
    printf $VALUE | sha256sum | cut -c-64 >/tmp/$KEY
    upload=$(call -X POST -w '%header{location}' $blobs/uploads/)
    call -X PUT -H 'Content-Type: application/octet-stream' -d $VALUE "$upload&digest=sha256:$(</tmp/$KEY)"
  read: call $blobs/sha256:$(</tmp/$KEY)
  verify: call -i http://registry:5000/v2/ | grep -i "^release. r$RELEASE"
goodUpdate:
  registry: { environment: { REGISTRY_HTTP_HEADERS_RELEASE: "[r2]" } }
badUpdate:
  registry: { environment: { REGISTRY_HTTP_TLS_CERTIFICATE: /run/secrets/missing.crt } }
