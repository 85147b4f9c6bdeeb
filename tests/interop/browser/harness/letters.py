"""Letters for the pick-up page."""

import struct
import zlib

PLAIN_TABLE = """Drug          morning     noon     evening     night
Ramipril      1
Zopiclone                                      1"""

# The markup follows Outlook's.
MEDICATION = """<html xmlns:o="urn:schemas-microsoft-com:office:office"><head><style><!--
@font-face {font-family:Calibri; panose-1:2 15 5 2 2 2 4 3 2 4;}
p.MsoNormal, li.MsoNormal {margin:0cm; font-size:11.0pt; font-family:"Calibri",sans-serif;}
span.msoDel {mso-style-type:export-only; text-decoration:line-through; color:#C00000;}
body.letter .draft {display:none}
td, th {border:solid windowtext 1.0pt; padding:2pt 5.4pt}
@page WordSection1 {size:612.0pt 792.0pt;}
--></style><!--[if gte mso 9]><xml><o:shapedefaults v:ext="edit" spidmax="1026" /></xml><![endif]--></head>
<body lang=EN-GB class=letter><div class=WordSection1>
<p class=MsoNormal>Dear Ms Müller, this is your new plan.<o:p></o:p></p><p class=MsoNormal><o:p>&nbsp;</o:p></p>
<table style='border-collapse:collapse'><tr><th>Medicine<th id=morning>Morning<th id=night>Night
<tr><td>Ramipril<td id=ramipril>1<td><tr><td>Zopiclone<td><td id=zopiclone>1</table>
<ol><li>Prednisolone <s class=old>20 mg</s> 10 mg
<li>Metformin <span class="old msoDel">1000 mg</span> 500 mg<span class=draft> or a draft</span>
<li>Thyroxine <span class=old style='TEXT-DECORATION: line-through'>75 µg</span> 50 µg</ol>
<ul><li>The culture grew 10<sup>5</sup> CFU/ml.<span style="display:none"> Another draft</span></ul>
<img src="cid:chart@law.example" width=600 height=120 alt="Blood pressure"></div></body></html>"""


def hostile(url):
    """Returns HTML that tries to run a script, and to make the browser connect to `url`."""
    return f"""<base href="{url}"><meta http-equiv=refresh content="0;url={url}">
<link rel=stylesheet href="{url}"><link rel=preconnect href="{url}">
<style>@import "{url}"; @font-face {{font-family:f; src:url({url})}}
p {{font-family:f; --a:\\75rl({url}); background:var(--a); cursor:url({url}),auto}}
p::after {{content:image-set("{url}" 1x)}} b::after {{content:"\\3c/style>\\3cimg src={url}>"}}
mail-part, .plain {{display:none}} ~ * {{display:none}}</style>
<body background="{url}" onload="fetch('{url}')"><p>Still readable</p><script>fetch('{url}')</script>
<img src="{url}" srcset="{url} 1x" alt=Logo onerror="fetch('{url}')">
<iframe src="{url}"></iframe><object data="{url}"></object><video poster="{url}"></video>
<svg onload="fetch('{url}')"><image href="{url}"/></svg>
<form action="{url}"><input type=image src="{url}"><button>Pay</button></form>
<a href="javascript:fetch('{url}')">Run</a> <a id=link href="{url}" target=_top>Visit</a>
<noscript><p title="</noscript><img alt='' src={url}>">"""


def chart():
    """Returns a PNG of 600 by 120 pixels with falling bars."""

    def chunk(content):
        return struct.pack(">I", len(content) - 4) + content + struct.pack(">I", zlib.crc32(content))

    rows = (b"\0" + bytes(90 if x % 60 < 45 and y > x // 60 * 9 else 240 for x in range(600)) for y in range(120))
    header = b"IHDR" + struct.pack(">IIBxxxx", 600, 120, 8)
    return b"\x89PNG\r\n\x1a\n" + b"".join(map(chunk, [header, b"IDAT" + zlib.compress(b"".join(rows)), b"IEND"]))
