import type { Command } from 'commander'
import type { Cli } from '../../cli.ts'
import { withJson } from '../../options.ts'
import { Output } from '../../output.ts'

/** `phoenix keys swarm`: generates the pre-shared key of a private network. */
export function keysSwarm(group: Command, cli: Cli): void {
  withJson(group.command('swarm'))
    .description('Generate the pre-shared key for a private network')
    .addHelpText(
      'after',
      '\nExample:\n  $ (umask 077; phoenix keys swarm > swarm.key)\n  $ PHOENIX_PRIVATE_NETWORK=./swarm.key phoenix start'
    )
    .action(async (flags: { json?: boolean }) => {
      const { makeSwarmKey } = await import('../../../network/private-network.ts')
      const key = makeSwarmKey()
      new Output(cli, flags).value({ key }, key.trimEnd())
    })
}
