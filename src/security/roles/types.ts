/** The option and the events of certificates for mesh nodes. */

import type { AdmissionReason } from '../../../protocols/roles/messages.ts'

/** The `security.certificate` option. Each file is a PEM string or a path, and is reloaded when it changes. */
export interface CertificateOptions {
  /** The node's certificate, followed by any intermediate authorities. Its name is the node's role in access rules. */
  cert: string
  /** The certificate's private key. */
  key: string
  /** The trusted authorities. Peers without a valid certificate from one of them are refused. */
  ca?: string | undefined
  /** Revocation lists, one for each authority that issues certificates to nodes. Default: `ca.crl` beside `ca`, if it exists. */
  crl?: string | undefined
  /** Admits peers without a valid certificate, but gives them no role. Default false. */
  transitional?: boolean | undefined
}

/** The credentials of a host that joined by ticket, as PEM texts. */
export interface SuppliedCredentials {
  cert: string
  key: string
  ca: string
}

/** The certificate revocation lists that a node shares with its mesh. */
export interface RevocationListStatus {
  /** `authority` is the subject of the list's signer, and `issued` is Unix time in ms. */
  lists: { authority: string; issued: number; entries: number }[]
  /** Why lists in this node's files are not passed on. */
  problems: string[]
  /** The names of the members that take no lists from peers, because they have no `ca`. */
  unable: string[]
  /** The names of the members that hold other lists than this node. */
  differing: string[]
  /** Whether a list revokes this node's own certificate. */
  isRevoked: boolean
}

export type RoleEvent =
  /** A newer revocation list is in force. `source` is a peer ID, a file, an option or `issuer`. */
  | { kind: 'revocation-list-applied'; authority: string; issued: number; entries: number; source: string }
  /** A revocation list is neither stored nor passed on. */
  | { kind: 'revocation-list-refused'; source: string; message: string }
  /** A peer refused this node's certificate, or its lack of one. The node keeps trying. */
  | { kind: 'admission-refused'; peer: string; reason: AdmissionReason; message: string }
  /** This node's own certificate has expired or is revoked. The node has no role until the files are replaced. */
  | { kind: 'certificate-invalid'; key: string; reason: AdmissionReason; message: string }
