"""Decides what a stream of logs says beside its containers' lines.

`gaps.py` finds the periods whose lines are missing, and `releases.py` the times at which releases began.
`failed_requests.py` picks a stack's requests out of a proxy's log.
"""
