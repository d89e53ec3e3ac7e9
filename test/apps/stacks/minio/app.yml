group: members
redundant: true
fullRestart: true
# Docker Swarm hides a task until it is healthy, so the members never find each other.
shoalOnly: true
client:
  functions: |
    s3() {
      curl -fsS -m 8 --aws-sigv4 aws:amz:us-east-1:s3 -u "admin:$(</run/secrets/minio_password)" \
        -H 'x-amz-content-sha256: UNSIGNED-PAYLOAD' "http://${member:-minio1}:9000/app$1" "${@:2}"
    }
  write: |
    s3 '' -I || s3 '' -X PUT
    s3 /$KEY -X PUT -H 'Content-Type: text/plain' -d $VALUE
  read: s3 /$KEY
  # With `maintenance`, the check passes only if the other three members form a write quorum.
  verify: |
    for member in minio{1,2,3,4}; do
      [ "$(s3 /$KEY)" = $VALUE ]
      curl -fsS -m 8 "http://$member:9000/minio/health/cluster?maintenance=true"
    done
goodUpdate:
  minio1: &update { environment: { MINIO_SCANNER_SPEED: slow } }
  minio2: *update
  minio3: *update
  minio4: *update
badUpdate:
  minio4: { command: server --no-such-flag }
