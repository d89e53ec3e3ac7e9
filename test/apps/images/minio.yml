needs: [$TOOLS/minio/bin/minio]
build: cp "$TOOLS/minio/bin/minio" usr/local/bin
entrypoint: exec minio "$@"
# MINIO_CI_CD lets it use a volume on the root disk.
changes: [VOLUME /data, EXPOSE 9000, ENV MINIO_UPDATE=off MINIO_BROWSER=off MINIO_CI_CD=on]
