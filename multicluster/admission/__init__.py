"""The admission webhooks of antrea-mc-controller. They keep a member from posing as another member."""
