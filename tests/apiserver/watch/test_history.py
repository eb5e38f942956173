"""The watch history is limited by the size and the age of its entries."""

from __future__ import annotations

from apiserver.watch.history import FRAME_OVERHEAD, MAX_AGE, MIN_ENTRIES, Entry, History

FRAME = bytes(1000 - FRAME_OVERHEAD)


def appended(history, version):
    entry = Entry(history, version, "things", ("", "a"), None, 0, None, None)
    history.append(entry)
    return entry


def length_with_a_frame_each(history, first):
    for version in range(first, first + 20):
        appended(history, version).keep("json", FRAME)
    return len(history)


def test_frames_take_their_room():
    assert length_with_a_frame_each(History(0, 10, 5000), 1) == 5


def test_what_is_encoded_for_watches_that_are_behind_takes_none():
    history = History(0, 10, 5000)
    for entry in [appended(history, version) for version in range(1, 100)]:
        entry.keep("json", FRAME)
    assert length_with_a_frame_each(history, 100) == 5


def test_a_frame_that_two_watches_have_made_counts_once():
    history = History(0, 10, 5000)
    entry = appended(history, 1)
    for _ in range(2):
        entry.keep("json", FRAME)
    assert length_with_a_frame_each(history, 2) == 5


def test_old_entries_expire_down_to_the_minimum():
    now = 0.0
    history = History(0, 8192, 5000, clock=lambda: now)
    for version in range(1, 3000):
        appended(history, version)
    now = MAX_AGE
    appended(history, 3000)
    assert (len(history), history.floor) == (3000, 0)
    now += 1
    appended(history, 3001)
    assert (len(history), history.floor) == (MIN_ENTRIES, 3001 - MIN_ENTRIES)
