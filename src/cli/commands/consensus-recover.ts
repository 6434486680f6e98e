/** `phoenix consensus recover`: rebuilds a Raft group from one stopped survivor. */

import { createInterface } from 'node:readline'
import type { Command } from 'commander'
import { MeshError } from '../../../protocols/errors.ts'
import { JOBS_GROUP } from '../../../protocols/replicated-jobs/constants.ts'
import { TOPICS_GROUP } from '../../../protocols/replicated-topics/constants.ts'
import { plural } from '../../base/plural.ts'
import type { RecoveredLog, RecoverySummary } from '../../consensus/replica/recovery-plan.ts'
import type { Cli } from '../cli.ts'
import { withData } from '../options.ts'
import { Output, table } from '../output.ts'
import { dataOf } from '../settings/data-folder.ts'
import { withStoppedNode } from '../stopped-node.ts'

interface Flags {
  data?: string
  json?: boolean
  yes?: boolean
  dryRun?: boolean
}

const HELP = `
Use this only if a majority of the voters is lost for good. Stop the node first, and recover one survivor only.
Recovering "control-plane" also recovers the replicated jobs and topics that it holds.

Examples:
  $ phoenix consensus recover control-plane --data ./data --dry-run
  $ phoenix consensus recover control-plane --data ./data --yes`

export function consensusRecover(parent: Command, cli: Cli): void {
  withData(parent.command('recover').description('Rebuild a group that lost its majority from this stopped node'))
    .argument('<group>')
    .option('--dry-run', "show this node's log positions and missing payloads, and change nothing")
    .option('-y, --yes', 'confirm that writes which this node lacks are lost')
    .addHelpText('after', HELP)
    .action((group: string, flags: Flags) => recover(cli, group, flags))
}

async function recover(cli: Cli, group: string, flags: Flags): Promise<void> {
  const { showIdentity } = await import('../identity.ts')
  const { withRecoveryPlan } = await import('../../consensus/replica/offline.ts')
  const { JobState } = await import('../../jobs/replica/job-state.ts')
  const { TopicState } = await import('../../pubsub/replicated/leader/topic-state.ts')
  const states = { [JOBS_GROUP]: JobState, [TOPICS_GROUP]: TopicState }
  const output = new Output(cli, flags)
  const data = await dataOf(cli, flags)
  const { peerId } = await showIdentity(data, cli.env.PHOENIX_PASSPHRASE || undefined)
  output.note(`Reading the store in ${data}`)
  const recovery = withRecoveryPlan(data, group, peerId, states, async ({ summary, confirm }) => {
    if (flags.dryRun) return output.value({ ...summary, recovered: false }, describe(summary))
    output.note(describe(summary))
    if (!flags.yes && (flags.json || (await askForName(cli)) !== group)) {
      const losses = ['Recovery discards all writes that this node lacks.', ...summary.groups.flatMap(lossesOf)]
      const text = `Nothing was changed. ${losses.join(' ')} Pass --yes to confirm.`
      throw new MeshError('ERR_USAGE', text, { details: { ...summary } })
    }
    await confirm()
    const next = 'Start the node: it opens the group as its only voter. Then add voters with phoenix consensus add.'
    output.value({ ...summary, recovered: true }, `Recovered ${JSON.stringify(group)}. ${next}`)
  })
  await withStoppedNode('phoenix consensus recover', data, recovery)
}

function describe({
  survivor,
  removed,
  lastTerm,
  lastIndex,
  unconfirmed,
  superseded,
  groups
}: RecoverySummary): string {
  const rows = groups.map((log) => [log.group, log.lastTerm, log.lastIndex, log.missingPayloads ?? '?'].map(String))
  return [
    `survivor    ${survivor}`,
    `last term   ${lastTerm}`,
    `last index  ${lastIndex} (includes ${unconfirmed} not known to be committed)`,
    ...removed.map((peer) => `to fence    ${peer.replace(/\p{Cc}/gu, '·')}`),
    ...(rows.length > 1 ? ['', table(['GROUP', 'LAST-TERM', 'LAST-INDEX', 'MISSING-PAYLOADS'], rows)] : []),
    ...groups.flatMap(lossesOf).map((loss) => `Warning: ${loss}`),
    ...(superseded ? ['Warning: this group was already recovered on another node, which may have newer data.'] : [])
  ].join('\n')
}

function lossesOf({ group, lastIndex, missingPayloads = 0, restored }: RecoveredLog): string[] {
  const name = JSON.stringify(group)
  if (lastIndex === 0) return [`This node has no log of ${name}, so that group starts again empty.`]
  const effect =
    group === JOBS_GROUP ? 'Their jobs will fail or lose their results.' : 'Subscriptions will get ERR_GAP.'
  return [
    ...(restored ? [`This node was restored and has not caught up in ${name}, so its log may be old.`] : []),
    ...(missingPayloads > 0 ? [`This node lacks ${plural(missingPayloads, 'payload')} of ${name}. ${effect}`] : [])
  ]
}

/** Resolves with undefined if there is no terminal, or if the prompt is cancelled. */
async function askForName({ stdin, stderr, signal }: Cli): Promise<string | undefined> {
  if (!('isTTY' in stdin && stdin.isTTY)) return undefined
  stderr.write("Writes that this node lacks will be lost. Type the group's name to continue: ")
  using lines = createInterface({ input: stdin, signal })
  for await (const line of lines) return line
  return undefined
}
