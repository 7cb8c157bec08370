name: shop
hosts: {role: web}
package: app
command: [/usr/bin/python3, main.py]
env: {PASSWORD: "${dev/shop}"}
service: {check: {interval: 1s, timeout: 1s}}
update: {healthy_for: 100ms}
