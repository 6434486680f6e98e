/** `phoenix consensus add`, `remove` and `replace`: change the voters of a running group. */

import type { Command } from 'commander'
import { MeshError } from '../../../protocols/errors.ts'
import { withDeadline } from '../../base/deadline.ts'
import type { MemberChange, MemberChangeResult } from '../../consensus/member-change.ts'
import { systemClock } from '../../system/clock.ts'
import type { Cli } from '../cli.ts'
import { milliseconds, withData } from '../options.ts'
import { Output } from '../output.ts'
import { openRunningSession } from '../session.ts'

interface Flags {
  data?: string
  json?: boolean
  timeout: number
}

const TIMEOUT_MS = 60_000
/** The node enforces the timeout. The command gives up this much later, in case the node is frozen. */
const GRACE_MS = 10_000

const NEW_VOTER = 'The new node must be running and have opened the group. It votes once it has caught up.'

export function consensusMembers(parent: Command, cli: Cli): void {
  const command = (name: string, description: string, note: string, example: string): Command =>
    withData(parent.command(name).description(description))
      .argument('<group>', 'the name of the group, such as control-plane')
      .option('--timeout <ms>', 'how long the change may take', milliseconds, TIMEOUT_MS)
      .addHelpText(
        'after',
        `\n${note}\nThe command is safe to repeat.\n\nExample:\n  $ phoenix consensus ${name} control-plane ${example}`
      )

  command('add', 'Add a voter', NEW_VOTER, '12D3KooWNew…')
    .argument('<peerId>', 'the new voter')
    .action((group: string, add: string, flags: Flags) => change(cli, flags, group, { add }))
  command('remove', 'Remove a voter or learner', 'A majority of the remaining voters must be running.', '12D3KooWOld…')
    .argument('<peerId>', 'the member to remove, which may be down')
    .action((group: string, remove: string, flags: Flags) => change(cli, flags, group, { remove }))
  command('replace', 'Replace a voter with another node in one step', NEW_VOTER, '12D3KooWOld… 12D3KooWNew…')
    .argument('<old>', 'the peer ID of the voter to remove, which may be down')
    .argument('<new>', 'the peer ID of the new voter')
    .action((group: string, remove: string, add: string, flags: Flags) => change(cli, flags, group, { add, remove }))
}

async function change(cli: Cli, flags: Flags, group: string, members: MemberChange): Promise<void> {
  const output = new Output(cli, flags)
  const { timeout } = flags
  await using session = await openRunningSession(cli, flags, 'phoenix consensus')
  const call = session.call('changeMembers', { group, ...members, timeout })
  const silent = (): MeshError =>
    new MeshError('ERR_TIMEOUT', 'The node does not answer. Run the same command on another member of the group.')
  const result = (await withDeadline(call, systemClock, { timeout: timeout + GRACE_MS }, silent)) as MemberChangeResult
  const summary = `${group}: ${result.changed ? actionOf(members) : 'nothing to change'}`
  const rows = [
    ...result.voters.map((peer) => `voter    ${peer}`),
    ...result.learners.map((peer) => `learner  ${peer}`)
  ]
  output.value(result, [summary, ...rows].join('\n'))
  const count = result.voters.length
  if (count % 2 === 0) output.note(`${count} voters tolerate no more failures than ${count - 1}. Prefer an odd number.`)
}

function actionOf({ add, remove }: MemberChange): string {
  if (remove === undefined) return `added ${add}`
  return add === undefined ? `removed ${remove}` : `replaced ${remove} with ${add}`
}
