# Each of these tests boots a guest of its own, which keeps a core busy. See guest.py.
