/** Implements `node.hosts`: validates the arguments, and calls the issuer. */

import * as v from 'valibot'
import { MeshError } from '../../protocols/errors.ts'
import { MAX_ADDRESS_BYTES, MAX_ADDRESSES, MAX_ROLE_BYTES } from '../../protocols/invitations/constants.ts'
import { flag, keyOf, whole } from '../base/config-schema.ts'
import { unknownOption } from '../base/core/option-errors.ts'
import { idOfTicket } from '../security/hosts/digests.ts'
import type { Enrolment } from '../security/hosts/enrolment.ts'
import type { Hosts } from '../security/hosts/types.ts'
import { withoutTickets } from '../telemetry/ticket-text.ts'
import { announce } from './config/addresses.ts'
import { mapValues } from './config/shape.ts'
import { readUnit } from './config/values.ts'

const OBJECT = 'must be an object'
const ROLE = `must be a name of 1 to ${MAX_ROLE_BYTES} ASCII characters`
const HOST = 'must be the name or peer ID of a host'

const inviteOptions = v.strictObject(
  {
    role: v.optional(v.pipe(v.string(ROLE), v.regex(/^[ -~]+$/, ROLE), v.maxLength(MAX_ROLE_BYTES, ROLE)), 'member'),
    reusable: v.optional(flag, false),
    expires: v.optional(whole('milliseconds', 1_000, 2 ** 40), 3_600_000),
    addresses: v.pipe(
      v.optional(announce, []),
      v.check(
        (all) => all.length <= MAX_ADDRESSES && all.every(({ length }) => length <= MAX_ADDRESS_BYTES),
        `must be at most ${MAX_ADDRESSES} addresses of ${MAX_ADDRESS_BYTES} characters`
      )
    )
  },
  OBJECT
)
const listOptions = v.strictObject({ all: v.optional(flag, false) }, OBJECT)
const withdrawOptions = v.strictObject({ removeHosts: v.optional(flag, false) }, OBJECT)
const removal = v.object({ host: v.pipe(v.string(HOST), v.regex(/^\P{Cc}{1,128}$/u, HOST)) })

export function hostsOf(enrolment: Enrolment | undefined, assertRunning: () => void): Hosts {
  const issuer = (): Enrolment => {
    assertRunning()
    if (enrolment !== undefined) return enrolment
    const message = 'This node is not in a mesh with tickets. Start the first node with --create-mesh (createMesh).'
    throw new MeshError('ERR_CONFIG', message, { details: { key: 'createMesh' } })
  }
  return {
    async invite(options = {}) {
      const { expires: lifetime, ...rest } = parse('invite()', inviteOptions, options)
      const { ticket, addresses, info } = await issuer().call({ kind: 'invite', lifetime, ...rest })
      return { ticket, ...info, addresses }
    },
    list: async (options = {}) =>
      (await issuer().call({ kind: 'hosts', ...parse('list()', listOptions, options) })).hosts,
    async remove(given) {
      const { host } = parse('remove()', removal, { host: given })
      return (await issuer().call({ kind: 'remove', host: withoutTickets(host) })).hosts
    },
    tickets: async () => (await issuer().call({ kind: 'tickets' })).tickets,
    async withdraw(ticket, options = {}) {
      const request = { id: idOfTicket(String(ticket)), ...parse('withdraw()', withdrawOptions, options) }
      return (await issuer().call({ kind: 'withdraw', ...request })).hosts
    }
  }
}

function parse<Schema extends v.GenericSchema>(call: string, schema: Schema, given: unknown): v.InferOutput<Schema> {
  const result = v.safeParse(schema, mapValues(schema, given, readUnit))
  if (result.success) return result.output
  const [issue] = result.issues
  const key = keyOf(issue)
  if (issue.expected === 'never') throw unknownOption(call, key)
  throw new MeshError(
    'ERR_CONFIG',
    `${key || `The options of ${call}`} ${issue.message}${key === 'expires' ? ', or have a unit as in 15m or 90d' : ''}`,
    { details: { key } }
  )
}
