# PyJWKClient would fetch the key set again for an unknown key, and hide the fault.
at /usr/bin/python3 - "$TRUST/jwks.json" "$@" <<'END'
import sys
from pathlib import Path

import jwt

keys = {key.key_id: key.key for key in jwt.PyJWKSet.from_json(Path(sys.argv[1]).read_text()).keys}
for credential in sys.argv[2:]:
    token = Path(credential + ".jwt").read_text().strip()
    try:
        jwt.decode(token, keys[jwt.get_unverified_header(token)["kid"]], algorithms=["ES256"], audience="api")
        print("accepted")
    except KeyError:
        print("refused unknown key")
    except jwt.PyJWTError as error:
        print("refused", error)
END
