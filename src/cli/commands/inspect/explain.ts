/** `phoenix explain`: prints the route, transport and format chosen for a message, with reasons. */

import { Option } from 'commander'
import { MeshError } from '../../../../protocols/errors.ts'
import type { Choice } from '../../../base/core/choice.ts'
import type { Explanation, PublicationExplanation } from '../../../node/explain/types.ts'
import type { Register } from '../../cli.ts'
import { byteSize, examples, guarantee, priorities, withSession, withTarget } from '../../options.ts'
import { Output, table } from '../../output.ts'
import { type PayloadFlags, payload, withPayload } from '../../payload.ts'
import { openRunningSession, openSession, type SessionFlags } from '../../session.ts'

interface Flags extends SessionFlags, PayloadFlags {
  json?: boolean
  type?: string
  peer?: string
  instance?: string
  key?: string
  delivery?: string
  priority?: string
  consistency?: string
  latency?: string
  size?: number
  topic?: string
  replicated?: boolean
  sent?: string
}

export const explain: Register = (program, cli) => {
  const command = program.command('explain').description('Explain how a message would be or was routed; sends nothing')
  withPayload(command.argument('[agent]'))
  withSession(withTarget(command))
    .addOption(guarantee())
    .addOption(priorities())
    .addOption(new Option('--consistency <degree>').choices(['eventual', 'causal', 'strong']))
    .addOption(new Option('--latency <class>', 'the latency requirement').choices(['realtime', 'interactive', 'batch']))
    .option('--size <bytes>', 'assume a text payload of this size', byteSize)
    .option('--topic <topic>', 'explain a publication to this topic')
    .option('--replicated', 'with --topic, explain a replicated publication')
    .option('--sent <id>', 'explain a message that the node recently sent or published')
    .addHelpText(
      'after',
      examples(
        'explain planner',
        'explain planner --latency realtime --size 200',
        'explain --topic orders.eu.created',
        'explain --sent 0197b2f0-…'
      )
    )
    .action(async (first: string | undefined, second: string | undefined, flags: Flags) => {
      const output = new Output(cli, flags)
      const { type, key, priority, consistency, latency, delivery, peer, instance, size, topic, replicated, sent } =
        flags
      const [agent, argument] = topic === undefined ? [first, second] : [undefined, first]
      const isTooMuch = topic !== undefined && (second ?? peer ?? instance) !== undefined
      if (isTooMuch || [agent, topic, sent].filter((one) => one !== undefined).length !== 1) {
        throw new MeshError('ERR_USAGE', 'explain needs exactly one of: an agent name, --topic <topic> or --sent <id>')
      }
      if (replicated && topic === undefined) throw new MeshError('ERR_USAGE', '--replicated needs --topic <topic>')
      const read = size === undefined ? await payload(argument, cli.stdin, flags) : () => 'x'.repeat(size)
      const options = { type, key, priority, consistency, latency, delivery }
      await using session = await (sent === undefined
        ? openSession(cli, flags)
        : openRunningSession(cli, flags, 'phoenix explain --sent'))
      const data = await read(session)
      const asked = (): Promise<unknown> => {
        if (sent !== undefined) return session.call('explainSent', { id: sent })
        if (topic !== undefined) return session.call('explainPublication', { topic, data, options, replicated })
        return session.call('explain', { agent, peer, instance, data, options })
      }
      const explanation = (await asked()) as Explanation
      output.value(explanation, text(explanation))
    })
}

const CHOICES = [
  ...(['pattern', 'guarantee', 'ordering', 'coordination'] as const),
  ...(['format', 'compression', 'lane', 'transport', 'route', 'authority', 'overlay'] as const)
]

function text(explanation: Explanation): string {
  const rows = CHOICES.map((name) => {
    const { chosen, reason }: Choice<string> = explanation[name]
    return [name, chosen, reason]
  })
  const { member, distance, runnersUp, transport, publication, sent } = explanation
  for (const other of transport.runnersUp) rows.push(['not taken', other.transport, other.reason])
  if (publication !== undefined) rows.push(...rowsOf(publication))
  else if (member === undefined) rows.push(['member', 'none', ''])
  else rows.push(['member', member.peer, `instance ${member.instance}${away(distance)}`])
  for (const other of runnersUp) rows.push(['runner-up', other.peer, other.reason + away(other.distance)])
  if (sent !== undefined) {
    const { id, status, attempts, at } = sent
    rows.unshift(['message', status, `${id}, ${attempts} attempts, sent ${new Date(at).toISOString()}`])
  }
  return table(['', 'CHOSEN', 'REASON'], rows)
}

function away(distance: number | undefined): string {
  return typeof distance === 'number' ? `, distance ${Math.round(distance)} ms` : ''
}

function rowsOf({ topic, hosts, readers, runnersUp }: PublicationExplanation): string[][] {
  return [
    ...runnersUp.map(({ chosen, reason }) => ['not taken', chosen, reason]),
    ['topic', topic, hosts === 1 ? '1 host subscribes' : `${hosts} hosts subscribe`],
    ...readers.map(({ peer, subscribers, delivery, path, reason }) => {
      const many = subscribers === 1 ? '1 subscription' : `${subscribers} subscriptions`
      return ['reader', peer, `${many}, ${delivery}, ${path}: ${reason}`]
    })
  ]
}
