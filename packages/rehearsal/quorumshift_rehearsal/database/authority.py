"""The certificate authority (CA) that signs a certificate for each rehearsal's database.

Rehearsals on a machine share one CA. Its certificate is packaged with the Lambda functions, so a
new CA would invalidate the cached templates.
"""

import shutil
import tempfile
from pathlib import Path

import trustme

from quorumshift_rehearsal.synthesis import cache_folder

_CERTIFICATE, _KEY = "ca.pem", "ca.key"


def ca_file() -> Path:
    """Return the path of the CA's certificate (PEM), creating the CA if necessary."""
    return _ensure_ca_folder() / _CERTIFICATE


def issue_certificate(address: str) -> bytes:
    """Return a new private key and certificate for the server at this IP address, as PEM."""
    folder = _ensure_ca_folder()
    pem, key = (folder / name for name in (_CERTIFICATE, _KEY))
    issued = trustme.CA.from_pem(pem.read_bytes(), key.read_bytes()).issue_cert(address)
    return issued.private_key_and_cert_chain_pem.bytes()


def _ensure_ca_folder() -> Path:
    """Return the folder with the CA's certificate and key, creating it if necessary.

    The folder is renamed into place, so two rehearsals that race to create it both use the first.
    """
    folder = cache_folder() / "database-authority"
    if not folder.exists():
        draft = Path(tempfile.mkdtemp(prefix="authority-", dir=folder.parent))  # mode 0700
        authority = trustme.CA(organization_name="quorumshift rehearsal")
        key = draft / _KEY
        key.touch(mode=0o600)
        authority.private_key_pem.write_to_path(str(key))
        authority.cert_pem.write_to_path(str(draft / _CERTIFICATE))
        try:
            draft.rename(folder)
        except OSError:
            shutil.rmtree(draft)
            if not folder.exists():
                raise
    return folder
