# Deploy with: nekoq app apply -f examples/app/hello.yaml --follow
# Without a "hosts" selector, the app runs on every host. See docs/build/apps.md.
name: hello
package: hello # a directory or an archive, relative to this file
command: [/usr/bin/env, python3, server.py]
env: {GREETING: Hello} # add ALLOW_REMOTE: yes for hosts whose address is not a loopback address
service: {port: 8421, check: {http: /health}}
update: {healthy_for: 1s}
