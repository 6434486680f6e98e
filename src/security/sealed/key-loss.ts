import { MeshError } from '../../../protocols/errors.ts'

const CAUSES = {
  revoked: 'its key was revoked',
  'unknown-key': 'its publisher no longer has the signing key',
  'invalid-key': "its signing key was not valid when it arrived. Check both hosts' clocks",
  sealed: "its publisher refused this reader's key. Check both hosts' clocks",
  unreachable: 'its publisher has not answered requests for its keys'
} as const

export type KeyLossReason = keyof typeof CAUSES

/** The refusal of a message that may be genuine, but whose keys are revoked or unavailable. It is not a forgery. */
export class KeyLoss extends MeshError {
  readonly reason: KeyLossReason

  constructor(reason: KeyLossReason, { peer, agent }: { readonly peer: string; readonly agent: string }) {
    super('ERR_UNTRUSTED', `a message of agent "${agent}" cannot be verified or decrypted, because ${CAUSES[reason]}`, {
      details: { peer, agent, reason }
    })
    this.reason = reason
  }
}
