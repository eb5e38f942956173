"""Judge a path by its recent rounds of probes. A stalled agent sends no rounds, and so sees no loss."""

from __future__ import annotations

from collections import deque

from apis.antrea.connectivity import State

FEW, MANY = 2, 10  # probes in a round: normally, and after a loss
WINDOW = 24  # rounds
FAILING = 20  # rounds of the window with a loss; a restart of Open vSwitch or of a Node affects fewer
DOUBTFUL = 4  # consecutive rounds with a loss, after which the path no longer counts as reachable
SILENT = 10  # consecutive rounds without any reply, which tell an unreachable Node from a lossy path
RECOVERED = 5  # consecutive rounds without a loss


class History:
    def __init__(self) -> None:
        self.state = State.UNKNOWN
        self.lossy_rounds = 0  # consecutive ones, like the next two counts
        self._silent_rounds = 0
        self._clean_rounds = 0
        self._losses: deque[bool] = deque(maxlen=WINDOW)

    @property
    def probes(self) -> int:
        """The number of probes for the next round."""
        return MANY if any(self._losses) and self._clean_rounds < RECOVERED else FEW

    def record(self, sent: int, answered: int) -> None:
        lost = answered < sent
        self._losses.append(lost)
        self.lossy_rounds = self.lossy_rounds + 1 if lost else 0
        self._clean_rounds = 0 if lost else self._clean_rounds + 1
        self._silent_rounds = 0 if answered else self._silent_rounds + 1
        if self._clean_rounds >= RECOVERED:
            self._losses.clear()
            self.state = State.REACHABLE
        elif self.state.is_failure or sum(self._losses) >= FAILING:
            if self._silent_rounds >= SILENT:
                self.state = State.UNREACHABLE
            elif self.state is not State.UNREACHABLE or 0 < answered < sent:
                self.state = State.LOSSY
        elif self.lossy_rounds >= DOUBTFUL:
            self.state = State.UNKNOWN
        elif not any(self._losses):
            self.state = State.REACHABLE
