/** The control operations behind `phoenix invite`, `phoenix hosts` and `phoenix tickets`. */

import * as v from 'valibot'
import type { Hosts, InviteOptions } from '../../security/hosts/types.ts'
import type { Operations } from '../../system/control/types.ts'
import { parseParameters } from './parameters.ts'

const flag = v.optional(v.boolean())
const shape = {
  list: v.object({ all: flag }),
  remove: v.object({ host: v.string() }),
  withdraw: v.object({ ticket: v.string(), removeHosts: flag })
}

export function hostOperations(hosts: Hosts): Operations {
  return {
    invite: (params) => hosts.invite(params as InviteOptions),
    hosts: (params) => hosts.list(parseParameters(shape.list, params)),
    removeHost: (params) => hosts.remove(parseParameters(shape.remove, params).host),
    tickets: () => hosts.tickets(),
    withdrawTicket: (params) => {
      const { ticket, removeHosts } = parseParameters(shape.withdraw, params)
      return hosts.withdraw(ticket, { removeHosts })
    }
  }
}
