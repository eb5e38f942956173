"""What others have answered, asked once and remembered: whose token it is, who may do what.

singleflight  one question for all who ask the same at the time
slowstart     few questions at once, and more where answers are slow
ttlcache      a bounded memory of answers that are good for a while
"""
