# The image of the agent, the controller, the flow aggregator and antctl, for amd64 and arm64:
#
#   docker build --pull --platform linux/amd64 -t antrea-py .
#
# Debian 12's Docker uses the legacy builder, so this file uses no syntax that needs BuildKit.
# BASE may be any Debian 13 image, such as one with your own mirrors and CA certificates.
ARG BASE=docker.io/library/debian:13-slim

FROM ${BASE} AS system
COPY deploy/image/install-packages deploy/image/packages.txt tools/backports /usr/local/share/antrea/
RUN sh /usr/local/share/antrea/install-packages

FROM ${BASE} AS plugins
COPY deploy/image/build-plugins /build/
RUN sh /build/build-plugins

# pip stays in this stage. Without build isolation, it downloads nothing that the lock file does not list.
FROM system AS dependencies
RUN apt-get update -q && apt-get install -q -y --no-install-recommends python3-pip python3-setuptools
COPY deploy/image/install-python deploy/image/requirements.txt /build/
RUN sh /build/install-python /dependencies --require-hashes --only-binary=:all: --no-binary=ovs -r /build/requirements.txt

FROM dependencies AS project
COPY . /source
RUN PYTHONPATH=/dependencies/usr/local/lib/python3.13/dist-packages sh /build/install-python /project --no-index /source

FROM system
LABEL org.opencontainers.image.title=antrea-py org.opencontainers.image.licenses=Apache-2.0
ENV PATH=/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin PYTHONDONTWRITEBYTECODE=1
CMD ["antrea-agent", "--help"]
COPY --from=plugins /plugins /usr/lib/cni
COPY --from=dependencies /dependencies/usr/local /usr/local
COPY --from=project /project/usr/local /usr/local
# Debian's builds of Suricata differ between architectures.
RUN python3 -m agent.core.suricata.selftest
