name: poster
hosts: {role: none}
package: ../v2/app
command: [/usr/bin/python3, main.py]
