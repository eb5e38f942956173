"""Usage: multicast.py GROUP [TEXT]. Send TEXT to the group, or join it and print the first datagram."""

import socket
import sys

group, *text = sys.argv[1:]
with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as udp:
    if text:
        udp.setsockopt(socket.IPPROTO_IP, socket.IP_MULTICAST_TTL, 8)
        udp.sendto(text[0].encode(), (group, 5000))
    else:
        udp.bind((group, 5000))
        udp.setsockopt(socket.IPPROTO_IP, socket.IP_ADD_MEMBERSHIP, socket.inet_aton(group) + bytes(4))
        udp.settimeout(600)
        print(udp.recv(1500).decode())
