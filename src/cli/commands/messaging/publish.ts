/** `phoenix publish`: publishes one message to a topic. */

import { Option } from 'commander'
import type { PublishResult } from '../../../messaging/types.ts'
import { escapeControls } from '../../../telemetry/escape.ts'
import type { Register } from '../../cli.ts'
import { count, examples, milliseconds, withSession } from '../../options.ts'
import { Output } from '../../output.ts'
import { type PayloadFlags, payload, withPayload } from '../../payload.ts'
import { openSession, type SessionFlags } from '../../session.ts'

interface Flags extends SessionFlags, PayloadFlags {
  json?: boolean
  type?: string
  waitFor?: number
  timeout?: number
  durable?: boolean
  replicated?: boolean
  id?: string
}

export const publish: Register = (program, cli) => {
  const command = program.command('publish').description('Publish a message to a topic')
  withPayload(command.argument('<topic>'))
  withSession(command)
    .option('--type <type>', 'the type of the message')
    .option('--wait-for <subscriptions>', 'wait until this many subscriptions have received it', count)
    .option('--timeout <ms>', 'the time limit for --wait-for and --replicated', milliseconds)
    .option('--durable', "store it on the node's disk for durable subscriptions")
    .addOption(
      new Option('--replicated', 'store it on the control plane, so that it outlives the node').conflicts('durable')
    )
    .option('--id <id>', 'the id of the message; with --replicated, a repeat within 10 minutes stores nothing')
    .addHelpText(
      'after',
      examples(
        `publish orders.eu.created '{"total":120}'`,
        'publish config.changed @config.json --wait-for 2 --json',
        'publish orders.eu.created @order.json --replicated --id order-7'
      )
    )
    .action(async (topic: string, argument: string | undefined, flags: Flags) => {
      const output = new Output(cli, flags)
      const read = await payload(argument, cli.stdin, flags)
      const { type, id, waitFor, timeout } = flags
      const durable = flags.replicated ? 'replicated' : flags.durable
      await using session = await openSession(cli, flags)
      const data = await read(session)
      const evidence = (await session.call('publish', {
        topic,
        data,
        type,
        id,
        waitFor,
        timeout,
        durable
      })) as PublishResult
      output.value(evidence, escapeControls(flags.replicated ? storedLine(evidence) : line(evidence)))
    })
}

function storedLine({ id, topic, sequence, duplicate }: PublishResult): string {
  return `${duplicate ? 'duplicate' : 'stored'} ${id} in ${topic}, sequence number ${sequence}`
}

function line({ id, topic, path, subscribers, acknowledged }: PublishResult): string {
  const reached = `${subscribers} subscription${subscribers === 1 ? '' : 's'} ${acknowledged ? 'reached' : 'known'}`
  return `published ${id} to ${topic}, ${path}, ${reached}`
}
