// Lists the words at which a command begins and ends in one of davit's sentences. The dashboard offers such a command
// for copying, and the CLI keeps it on one line. Both lists are alternatives for a regular expression.

/** They tell a command from a sentence such as "davit tries again". */
export const DAVIT_COMMANDS = `backup certificate completion context cp dashboard deploy docker down events exec export
  function grant help image ingress init install ipv6 job join limits log-retention logs lookup node notify
  port-forward ps rebalance recovery-key registry relay restart restore rollback rollout run scale
  secret service site stack standby start status stop swarm takeover token top up upgrade version
  volume`.replaceAll(/\s+/g, "|");

/** A command ends at punctuation, or before one of these words. */
export const PROSE = "again|and|can|first|for|if|in|instead|lists|on|or|says|shows|tests|there|to|which|with";
