name: kiosk
hosts: {role: web}
package: app
command: [/usr/bin/python3, main.py]
env: {PASSWORD: "${dev/kiosk}"}
service: {check: {interval: 1s, timeout: 1s}}
update: {healthy_for: 100ms}
